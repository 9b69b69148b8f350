package proc

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
)

// table reads parent and state of each process, or only of those that are wanted: a machine may have many.
func table(wanted ...int) map[int]entry {
	found := map[int]entry{}
	var files []string
	for _, pid := range wanted {
		files = append(files, "/proc/"+strconv.Itoa(pid)+"/stat")
	}
	if len(wanted) == 0 {
		files, _ = filepath.Glob("/proc/[0-9]*/stat")
	}
	for _, file := range files {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // it ended meanwhile
		}
		// pid (command) state ppid …; the command may hold spaces and parentheses.
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		end := bytes.LastIndexByte(stat, ')')
		if err != nil || end < 0 {
			continue
		}
		fields := bytes.Fields(stat[end+1:])
		if len(fields) < 2 {
			continue
		}
		parent, err := strconv.Atoi(string(fields[1]))
		if err != nil {
			continue
		}
		found[pid] = entry{parent: parent, zombie: fields[0][0] == 'Z', stopped: fields[0][0] == 'T'}
	}
	return found
}
