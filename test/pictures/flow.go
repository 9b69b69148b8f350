package main

import "context"

// flow draws the way of an event, and of its acknowledgement.
func flow(context.Context) (*picture, error) {
	p := &picture{width: 780, height: 170, title: "A transaction writes an outbox row. walpost reads it in the WAL and publishes it to Kafka. Kafka's acknowledgement moves the slot."}
	const width, step, top, height = 150, 209, 26, 84
	for i, box := range []struct {
		name  string
		lines []string
	}{
		{"your service", []string{"update orders …", "insert into outbox …", "commit"}},
		{"PostgreSQL", []string{"outbox row", "write-ahead log", "replication slot"}},
		{"walpost", []string{"reads commits", "routes by aggregate", "keeps their order"}},
		{"Kafka", []string{"topic: aggregate type", "key: aggregate id", "all in-sync replicas"}},
	} {
		x, colour := float64(1+i*step), grey
		if box.name == "walpost" {
			colour = blue
		}
		p.add(`<rect x="%.0f" y="%d" width="%d" height="%d" rx="6" fill="none" stroke="%s" stroke-width="2"/>`, x, top, width, height, colour)
		p.add(`<g font-weight="bold">`)
		p.text(x+width/2, top-9, "middle", colour, box.name)
		p.add(`</g>`)
		for n, line := range box.lines {
			p.text(x+width/2, float64(top+26+n*21), "middle", grey, line)
		}
		if i > 0 {
			p.add(`<path d="M%.0f %d h%d m-8 -5 l8 5 l-8 5" fill="none" stroke="%s" stroke-width="2"/>`, x-(step-width)+4, top+height/2, step-width-8, blue)
		}
	}
	for i, label := range []string{"only then: confirms the LSN", "acknowledges"} {
		to := float64(1 + (i+1)*step + width/2 + 12)
		p.add(`<path d="M%.0f %d v28 H%.0f v-26 m-5 8 l5 -8 l5 8" fill="none" stroke="%s" stroke-width="2"/>`, to+step-24, top+height+2, to, orange)
		p.text(to+(step-24)/2, top+height+48, "middle", orange, label)
	}
	return p, nil
}
