package transport

import "testing"

func TestMeterSortsFramesBySize(t *testing.T) {
	var m Meter
	for _, n := range []int{1, 2, 3, 4, 5, 512, 513, 1024} {
		m.recordFrame(n)
	}
	want := Traffic{Frames: [frameSizeClasses]int64{1, 1, 2, 1, 0, 0, 0, 0, 0, 1, 2}, Requests: 2064}
	if got := m.Traffic(); got != want {
		t.Errorf("Traffic() = %+v, want %+v", got, want)
	}
}
