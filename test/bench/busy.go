package main

import (
	"encoding/json"
	"math/rand/v2"
	"strconv"
)

// One request in spikeEvery has spikeFactor times the work, like a report among lookups.
const spikeEvery, spikeFactor = 100, 30

// newDocument returns about 2 KB of data for handle.
func newDocument() map[string]any {
	document := map[string]any{}
	for i := range 40 {
		document[strconv.Itoa(i)] = []any{"some text of a record", i, map[string]any{"a": 1.5}}
	}
	return document
}

// handle computes and makes garbage: it encodes and decodes the document, on average so many times.
func handle(document map[string]any, times int) {
	n := float64(times) * rand.ExpFloat64()
	if rand.IntN(spikeEvery) == 0 {
		n = float64(times * spikeFactor)
	}
	for range int(n) {
		b, _ := json.Marshal(document) // can't fail for these types
		_ = json.Unmarshal(b, new(any))
	}
}
