// The chart shows the allowed requests of the last minute, stacked by replica, below the line of
// the limit. The denied requests are on top of them.

import {color, format, prepare, reducedMotion, variable} from "./palette.js";
import {sum} from "./series.js";

const right = 10, above = 34, below = 24; // margins in pixels; the left margin depends on the axis labels
const labelWidth = 80; // pixels for a label of the time axis
const tooth = 6; // pixels for one stroke of the zigzag line where the chart is cut off

// roundUp returns a round number that is at least n.
function roundUp(n) {
  const power = 10 ** Math.floor(Math.log10(n));
  return [1, 1.2, 1.6, 2, 3, 4, 6, 8, 10].map(f => f * power).find(m => m >= n);
}

// heightNeeded returns how many requests the vertical axis must cover for a point. most is what the
// limit allows. Denied requests count only up to that number, or a flood of them would squeeze the
// allowed requests flat.
function heightNeeded({allowed, denied, most}) {
  return Math.max(most, sum(allowed) + Math.min(denied, most));
}

// drawBadge draws a text above the point (x, y). It begins at x, or ends there if it is aligned "right".
// A text that would pass the left edge of the canvas, as on a phone, is drawn narrower.
function drawBadge(draw, text, x, y, align) {
  const padding = 14, wanted = draw.measureText(text).width + padding;
  const begin = align === "right" ? Math.max(0, x - wanted) : x;
  const width = align === "right" ? x - begin : wanted;
  draw.fillStyle = variable("--text");
  draw.beginPath();
  draw.roundRect(begin, y - 27, width, 20, 6);
  draw.fill();
  draw.fillStyle = variable("--card");
  draw.textAlign = "center";
  draw.textBaseline = "middle";
  draw.fillText(text, begin + width / 2, y - 16.5, width - padding);
}

export class Chart {
  marks = []; // events {t, text}

  constructor(canvas, series) { Object.assign(this, {canvas, series}); }

  // mark adds events, such as a kill, as vertical lines. The cluster's reactions ("effect") are only in
  // the log.
  mark(events) { this.marks.push(...events.filter(e => e.kind !== "effect")); }

  draw() {
    const {draw, width, height} = prepare(this.canvas);
    if (!this.series.points[0]?.rate) return;
    const now = this.series.now(), span = this.series.span(), points = this.series.points, heights = points.map(p => this.series.height(p));
    const visible = heights.filter((_, i) => points[i].t > now - span);
    const goal = roundUp(1.1 * Math.max(5, ...visible.map(heightNeeded)));
    this.top = this.top === undefined || reducedMotion() ? goal : this.top + (goal - this.top) * .2;
    if (Math.abs(this.top - goal) < goal * .01) this.top = goal;
    draw.font = `12px ${getComputedStyle(document.body).fontFamily}`;
    const left = Math.max(54, draw.measureText(format(goal)).width + 12);
    const x = t => width - right - (now - t) / span * (width - left - right);
    const y = v => height - below - v / this.top * (height - above - below);

    this.drawAxes(draw, {x, y, left, width, height, now, span, goal});
    draw.save();
    draw.beginPath();
    draw.rect(left, 0, width - left - right, height - below);
    draw.clip();
    this.drawAreas(draw, points, heights, x, y);
    this.drawCut(draw, points, heights, x, left, width - right);
    this.drawMarks(draw, x, left, width - right, height);
    this.drawLimit(draw, points, heights, x, y);
    draw.restore();
    // The labels are drawn outside the clipped area, because on a phone they need the room of the axis
    // too.
    this.drawLabels(draw, visible, y, Math.max(left, x(points[0].t)), width - right);
  }

  drawAxes(draw, {x, y, left, width, height, now, span, goal}) {
    draw.fillStyle = variable("--muted");
    draw.strokeStyle = variable("--line");
    draw.lineWidth = 1;
    draw.textAlign = "right";
    draw.textBaseline = "middle";
    for (const part of [0, .5, 1]) {
      const at = Math.round(y(goal * part)) + .5;
      draw.beginPath();
      draw.moveTo(left, at);
      draw.lineTo(width - right, at);
      draw.stroke();
      draw.fillText(format(goal * part), left - 8, at);
    }
    draw.textBaseline = "bottom";
    draw.fillText("now", width - right, height - 2);
    draw.textAlign = "center";
    const hasRoom = seconds => x(now) - x(now - seconds * 1000) >= labelWidth;
    const step = [2, 5, 15].find(hasRoom) ?? 30;
    for (let s = step; s * 1000 <= span; s += step) {
      const at = x(now - s * 1000);
      if (at > left + 25) draw.fillText(`${s} s ago`, at, height - 2);
    }
  }

  drawAreas(draw, points, heights, x, y) {
    let base = points.map(() => 0);
    const stack = (values, fill, alpha) => {
      const top = values.map((v, i) => Math.min(base[i] + v, this.top));
      draw.beginPath();
      points.forEach((p, i) => draw.lineTo(x(p.t), y(top[i])));
      for (let i = points.length - 1; i >= 0; i--) draw.lineTo(x(points[i].t), y(base[i]));
      draw.globalAlpha = alpha;
      draw.fillStyle = fill;
      draw.fill();
      draw.globalAlpha = 1;
      base = top;
    };
    const numbers = Object.keys(points.at(-1).allowed).map(Number).sort((a, b) => a - b);
    for (const n of numbers) stack(heights.map(h => h.allowed[n] ?? 0), color(n), .85);
    stack(heights.map(h => h.denied), variable("--muted"), .2);
  }

  // isCutOff reports whether the requests of a point go beyond the top of the chart. It tolerates 10%,
  // or the zigzag line would flicker for a load that just fills the chart, and whose rate varies a
  // little.
  isCutOff({allowed, denied}) { return sum(allowed) + denied > 1.1 * this.top; }

  // drawCut draws a zigzag line along the top, wherever the denied requests go beyond it.
  drawCut(draw, points, heights, x, begin, end) {
    draw.save();
    draw.beginPath();
    for (let i = 1; i < points.length; i++) {
      const from = Math.round(x(points[i - 1].t)), to = Math.round(x(points[i].t));
      if (this.isCutOff(heights[i])) draw.rect(from, above - tooth, to - from, 2 * tooth);
    }
    draw.clip();
    draw.beginPath();
    for (let i = 0; begin + (i - 1) * tooth < end; i++) draw.lineTo(begin + i * tooth, above + (i % 2 ? tooth : -tooth) / 2);
    draw.strokeStyle = variable("--muted");
    draw.lineWidth = 1.5;
    draw.stroke();
    draw.restore();
  }

  // drawMarks draws a vertical line for each event, with its text in one of two rows above the chart. A
  // text for which neither row has room is left out, so the newest event gets its place first. The texts
  // are drawn last, and hide the lines behind them. left and edge are the left and the right end of the
  // chart.
  drawMarks(draw, x, left, edge, height) {
    this.marks = this.marks.filter(e => x(e.t) >= left);
    draw.strokeStyle = variable("--muted");
    const labels = [];
    const begins = [edge, edge]; // for each row, the x at which its leftmost text begins
    for (const e of this.marks.toReversed()) {
      const at = Math.round(x(e.t)) + .5, width = draw.measureText(e.text).width + 10;
      const rowFor = begin => begins.findIndex(next => begin + width <= next + 1);
      // A text goes right of its line if a row has room there. Otherwise it goes left of the line, but
      // not beyond the chart's left end.
      const begin = rowFor(at) >= 0 ? at : Math.max(left, at - width);
      const row = rowFor(begin);
      draw.beginPath();
      draw.moveTo(at, row > 0 ? 15 : 0);
      draw.lineTo(at, height);
      draw.stroke();
      if (row < 0) continue;
      labels.push({text: e.text, begin, width, top: row * 15});
      begins[row] = begin;
    }
    draw.textAlign = "left";
    draw.textBaseline = "top";
    for (const {text, begin, width, top} of labels) {
      draw.fillStyle = variable("--card");
      draw.fillRect(begin + 2, top, width - 4, 15);
      draw.fillStyle = variable("--text");
      draw.fillText(text, begin + 5, top + 1);
    }
  }

  drawLimit(draw, points, heights, x, y) {
    draw.strokeStyle = variable("--text");
    draw.lineWidth = 2;
    draw.setLineDash([6, 4]);
    draw.beginPath();
    points.forEach((p, i) => draw.lineTo(x(p.t), y(heights[i].most)));
    draw.stroke();
  }

  // drawLabels draws the texts inside the chart. heights are those of the visible points.
  drawLabels(draw, heights, y, begin, end) {
    if (this.isCutOff(heights.at(-1))) {
      draw.fillStyle = variable("--text");
      draw.textAlign = "right";
      draw.textBaseline = "top";
      draw.fillText("↑ more denied than fit here", end - 6, above + tooth + 2);
    }
    const {addsUp, savedTokens, perSecond, queues} = this.series.load, burst = queues ? "queues filling" : "first burst";
    const hasBurst = ({most}) => !addsUp && savedTokens > 0 && most > 1.02 * perSecond;
    const isInBurst = hasBurst(heights.at(-1));
    const label = `limit ${this.series.limitText()}${isInBurst ? " + " + burst : ""}`;
    draw.font = "600 " + draw.font;
    if (hasBurst(heights[0]) && !isInBurst) drawBadge(draw, burst, begin + 6, y(heights[0].most), "left");
    drawBadge(draw, label, end - 6, y(heights.at(-1).most), "right");
  }

  // describe writes a text for screen readers.
  describe() {
    const last = this.series.last();
    this.canvas.setAttribute("aria-label",
      `All replicas together: ${this.series.amount(sum(last.allowed), "allowed")}, ${this.series.amount(last.denied, "denied")}. The limit is ${this.series.limitText()}.`);
  }
}
