package loadtest

import (
	"math"
	"math/rand/v2"
	"sort"
)

// Zipf draws keys at random. Key k, counted from 0, has a weight of 1/(k+1)^skew. A Zipf is safe
// for concurrent use.
type Zipf struct{ sums []float64 } // cumulative probabilities, indexed by key

// NewZipf returns a Zipf for the keys from 0 to keys-1.
func NewZipf(keys int, skew float64) *Zipf {
	z := &Zipf{make([]float64, keys)}
	sum := 0.0
	for k := range z.sums {
		sum += math.Pow(float64(k+1), -skew)
		z.sums[k] = sum
	}
	for k := range z.sums {
		z.sums[k] /= sum
	}
	return z
}

// Share returns the probability of a key.
func (z *Zipf) Share(key int) float64 {
	if key == 0 {
		return z.sums[0]
	}
	return z.sums[key] - z.sums[key-1]
}

// Key draws a key.
func (z *Zipf) Key() int { return z.at(rand.Float64()) }

func (z *Zipf) at(x float64) int {
	return min(sort.Search(len(z.sums), func(k int) bool { return z.sums[k] > x }), len(z.sums)-1)
}
