package checkpoint

// offsetOf is how a gap keeps an offset.
type offsetOf struct {
	Partition
	Offset int64
}

func offsetsOf(offsets map[Partition]int64) (list []offsetOf) {
	for p, offset := range offsets {
		list = append(list, offsetOf{p, offset})
	}
	return list
}
