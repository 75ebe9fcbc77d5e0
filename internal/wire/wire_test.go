package wire

import (
	"math"
	"reflect"
	"testing"
)

type sample struct {
	number int64
	hash   uint64
	flag   bool
	text   string
	times  []int64
}

func (s *sample) code(c *Codec) {
	Number(c, &s.number)
	Fixed(c, &s.hash)
	Flag(c, &s.flag)
	Bytes(c, &s.text)
	List(c, &s.times, func(t *int64) { Time(c, t) })
}

func TestWriteAndRead(t *testing.T) {
	w := Codec{Now: 10}
	sent := sample{-3, 1 << 63, true, "text", []int64{5, 15, math.MaxInt64}}
	sent.code(&w)
	for now, times := range map[int64][]int64{100: {95, 105, math.MaxInt64}, -100: {-105, -95, math.MaxInt64 - 110}} {
		got, want := sample{}, sent
		want.times = times
		r := Codec{B: w.B, Reading: true, Now: now}
		got.code(&r)
		if r.Err != nil || len(r.B) > 0 || !reflect.DeepEqual(got, want) {
			t.Errorf("decoded %+v, want %+v with no error or bytes left; the codec is %+v", got, want, r)
		}
	}
	for length := range w.B {
		r := Codec{B: w.B[:length], Reading: true}
		new(sample).code(&r)
		if r.Err == nil || len(r.B) > 0 {
			t.Errorf("decoding %d of %d bytes leaves %+v, want an error and no bytes left", length, len(w.B), r)
		}
	}
}
