package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"
)

// reportFormat is the version of the result files. Those of the first format have no number.
const reportFormat = 2

var errFormat = errors.New("the results are in an older or unknown format: measure again with -json, and with -binary for an earlier build")

// Report is the content of a result file.
type Report struct {
	Format     int       `json:"format"`
	At         time.Time `json:"at"`
	Build      Build     `json:"build"`
	OtherBuild Build     `json:"other_build,omitzero"`
	Machine    Machine   `json:"machine"`
	TLS        bool      `json:"tls_to_postgres"`
	Results    []Result  `json:"results"`
}

// Result is the outcome of one scenario.
type Result struct {
	Scenario string   `json:"scenario"`
	Flags    string   `json:"flags"`
	Load     Load     `json:"load"`
	Error    string   `json:"error,omitempty"`
	Sheets   []*Sheet `json:"sheets"`
	Floors   []Floor  `json:"floors"`
}

// Machine says where.
type Machine struct {
	CPUs     int    `json:"cpus"`
	Model    string `json:"model"`
	Kernel   string `json:"kernel"`
	Go       string `json:"go"`
	Postgres string `json:"postgres"`
	Kafka    string `json:"kafka"`
	Debezium string `json:"debezium,omitempty"`
	LoadAvg  string `json:"load_average_at_start"`
}

// failure returns the scenario's error and, if floors count, those that it has missed.
func (r Result) failure(floors bool) (err error) {
	if r.Error != "" {
		err = fmt.Errorf("%s failed: %s", r.Scenario, r.Error)
	}
	for _, f := range r.Floors {
		switch {
		case !floors || !f.missed():
		case f.Value == nil:
			err = errors.Join(err, fmt.Errorf("%s: floor missed: %s was not measured", r.Scenario, f.Name))
		default:
			err = errors.Join(err, fmt.Errorf("%s: floor missed: %s is %s, must be %s", r.Scenario, f.Name, f.Value.text(3, true), f.inWords(f.Limit)))
		}
	}
	return err
}

// sheet returns a scenario's first sheet, or an empty one.
func (r *Report) sheet(scenario string) *Sheet {
	for _, result := range r.Results {
		if result.Scenario == scenario && len(result.Sheets) > 0 {
			return result.Sheets[0]
		}
	}
	return &Sheet{}
}

func readReport(path string) (*Report, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := new(Report)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if r.Format != reportFormat {
		return nil, fmt.Errorf("%s: %w", path, errFormat)
	}
	return r, nil
}

// writeTo writes a file, if one is wanted.
func (r *Report) writeTo(path string) error {
	if path == "" {
		return nil
	}
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(data, '\n'), 0o644)
}

// describeMachine reads what Linux tells; what is not there stays empty.
func describeMachine() Machine {
	m := Machine{CPUs: runtime.NumCPU(), Go: runtime.Version()}
	read := func(path string) string {
		data, _ := os.ReadFile(path)
		return strings.TrimSpace(string(data))
	}
	for line := range strings.Lines(read("/proc/cpuinfo")) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			m.Model = strings.TrimSpace(value)
			break
		}
	}
	m.Kernel = read("/proc/sys/kernel/osrelease")
	m.LoadAvg = read("/proc/loadavg")
	return m
}
