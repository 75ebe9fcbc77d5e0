package stats

import (
	"slices"
	"testing"
)

func TestHistogram(t *testing.T) {
	h := NewHistogram(10, 20)
	for _, value := range []int64{0, 10, 11, 20, 21, 100} {
		h.Add(value)
	}
	bounds, counts, sum := h.Read()
	if !slices.Equal(bounds, []int64{10, 20}) || !slices.Equal(counts, []int64{2, 2, 2}) || sum != 162 {
		t.Errorf("Read() = %v, %v, %d; want [10 20], [2 2 2], 162", bounds, counts, sum)
	}
}
