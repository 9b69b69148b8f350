package checkpoint

import "github.com/walpost/walpost/internal/pg/stored"

func formatProducers(producers []Producer) []string {
	list := make([]string, len(producers))
	for i, p := range producers {
		list[i] = stored.Producer(p).String()
	}
	return list
}

func parseProducers(list []string) ([]Producer, error) {
	var producers []Producer
	for _, text := range list {
		p, err := stored.ParseProducer(text)
		if err != nil {
			return nil, err
		}
		producers = append(producers, Producer(p))
	}
	return producers, nil
}
