package main

import (
	"bytes"
	"fmt"
	"time"
)

const (
	chartWidth, chartHeight = 900, 180
	left, right, top, gap   = 70, 30, 80, 50
)

var colors = [...]string{"#0072b2", "#d55e00", "#009e73"}

// draw returns an SVG with a chart for each figure of the staying replicas.
func draw(s *soak) []byte {
	var b bytes.Buffer
	height := top + len(figures)*(chartHeight+gap)
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="12">`+"\n", chartWidth, height)
	fmt.Fprintf(&b, `<rect width="100%%" height="100%%" fill="white"/>`+"\n")
	fmt.Fprintf(&b, `<text x="%d" y="24" font-size="15">%v with %d replicas: %d run the whole time, and there were %d replacements (grey)</text>`+"\n", left, s.duration.Round(time.Second), replicas, staying, len(s.replaced))
	for i, p := range s.processes[:staying] {
		fmt.Fprintf(&b, `<text x="%d" y="44" fill="%s">%s</text>`+"\n", left+i*90, colors[i], p.name)
	}
	for i, f := range figures {
		s.drawFigure(&b, f, top+i*(chartHeight+gap))
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

// roundUp returns a round number that is at least v. A quarter of the result is round, too.
func roundUp(v float64) float64 {
	unit := 1.0
	for v > 10*unit {
		unit *= 10
	}
	for _, n := range [...]float64{1, 2, 4, 6, 8, 10} {
		if v <= n*unit {
			return n * unit
		}
	}
	return v
}

// drawFigure draws one chart, from 0 to a round number.
func (s *soak) drawFigure(b *bytes.Buffer, f figure, y int) {
	high := 0.0
	for _, p := range s.processes[:staying] {
		for _, now := range p.samples {
			high = max(high, f.value(now))
		}
	}
	high = roundUp(high)
	x := func(t time.Duration) float64 {
		return left + float64(chartWidth-left-right)*min(t.Seconds()/s.duration.Seconds(), 1)
	}
	yOf := func(v float64) float64 { return float64(y+chartHeight) - v/high*chartHeight }
	fmt.Fprintf(b, `<text x="%d" y="%d">%s</text>`+"\n", left, y-6, f.title())
	for _, at := range s.replaced {
		fmt.Fprintf(b, `<path d="M%.1f %d v%d" stroke="#ddd"/>`+"\n", x(at), y, chartHeight)
	}
	for i := range 5 {
		v := high * float64(i) / 4
		fmt.Fprintf(b, `<path d="M%d %.1f H%d" stroke="#eee"/><text x="%d" y="%.1f" text-anchor="end">%.4g</text>`+"\n", left, yOf(v), chartWidth-right, left-6, yOf(v)+4, v)
		fmt.Fprintf(b, `<text x="%.1f" y="%d" text-anchor="middle">%v</text>`+"\n", x(s.duration/4*time.Duration(i)), y+chartHeight+16, (s.duration / 4 * time.Duration(i)).Round(time.Second))
	}
	for i, p := range s.processes[:staying] {
		fmt.Fprintf(b, `<polyline fill="none" stroke="%s" points="`, colors[i])
		for j, now := range p.samples {
			fmt.Fprintf(b, "%.1f,%.1f ", x(p.times[j]), yOf(f.value(now)))
		}
		b.WriteString(`"/>` + "\n")
	}
}
