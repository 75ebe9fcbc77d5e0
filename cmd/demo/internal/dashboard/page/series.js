// The data of the chart. A point {t, began, sent, allowed, denied, most} has counts since the start of
// the load: sent requests, allowed requests by replica, denied requests, and the most that the limit
// allows. If the chart shows sums, the point's field minute has the same counts for the last minute.

import {format, reducedMotion} from "./palette.js";

const minute = 60_000; // milliseconds
const smoothing = 2000; // a rate is the average over this many milliseconds
const warmUp = 500; // rates ignore these first milliseconds of a load
// The chart's right edge lags this many milliseconds behind the demo's clock. So the next point has
// usually arrived when it is needed, and the chart scrolls evenly.
const delay = 400;
const units = {day: 86400, hour: 3600, minute: 60, second: 1}; // in seconds
const nothing = {sent: 0, allowed: {}, denied: 0, most: 0};

export class Series {
  points = [];
  load = {}; // loadStatus in update.go

  // addsUp is whether the chart shows the sums of the last minute instead of rates; see addsUp in
  // load.go.
  get addsUp() { return this.load.addsUp; }

  // add takes the next point. The first point of another load removes all earlier points.
  add(p) {
    if (p.began !== this.points[0]?.began) {
      this.points = [{t: p.began, began: p.began, ...nothing, minute: nothing}];
      this.offset = undefined;
    }
    if (p.t <= this.points.at(-1).t) return;
    this.points.push(p);
    // Average over whole seconds only. A limit such as "50/second fixed" admits its 50 requests at the
    // start of each second, so an average over 1.5 s would swing between 33 and 67.
    const time = Math.min(smoothing, Math.floor((p.t - p.began - warmUp) / 1000) * 1000);
    if (time > 0) {
      p.rate = difference(p, this.at(p.t - time), 1000 / time);
      for (const earlier of this.points) earlier.rate ??= p.rate;
    }
    while (this.points[1].t < p.t - minute - 3000) this.points.splice(1, 1); // keep point 0, which marks the load's start
    // offset estimates the demo's clock minus the browser's clock. A point that arrives late gives too
    // low a value, so the highest value is kept. It shrinks by 1 ms with each point, in case the clocks
    // drift.
    const offset = p.t - performance.now();
    this.offset = this.offset === undefined ? offset : Math.max(this.offset - 1, offset);
  }

  // at returns the counts at the time t, interpolated between the two nearest points.
  at(t) {
    let i = this.points.length - 1;
    while (i > 0 && this.points[i].t > t) i--;
    const a = this.points[i], b = this.points[i + 1];
    if (!b || t <= a.t) return a;
    const part = (t - a.t) / (b.t - a.t), between = (x = 0, y = 0) => x + part * (y - x);
    const allowed = Object.fromEntries(Object.keys(b.allowed).map(n => [n, between(a.allowed[n], b.allowed[n])]));
    return {sent: between(a.sent, b.sent), allowed, denied: between(a.denied, b.denied), most: between(a.most, b.most)};
  }

  // now returns the time at the right edge of the chart.
  now() {
    const last = this.points.at(-1).t;
    return reducedMotion() ? last : Math.min(performance.now() + this.offset - delay, last);
  }

  // span returns how many milliseconds the chart covers. That grows from 5 s until the load is a minute
  // old.
  span() { return Math.min(minute, Math.max(5000, this.now() - this.points[0].t)); }

  // height returns the numbers at a point: per second, or the sums of the minute before it.
  height(p) { return this.addsUp ? p.minute : p.rate; }

  // last returns the newest numbers.
  last() {
    const p = this.points.at(-1);
    return p?.rate ? this.height(p) : nothing;
  }

  // sentPerSecond returns the newest rate at which the users send requests, or undefined if the load has
  // only just started. Answers can lag behind that rate, because requests wait for a silent replica.
  sentPerSecond() { return this.points.at(-1)?.rate?.sent; }

  // amount formats n, one of the numbers from last(), with its unit and an optional word: "250/s
  // allowed" or "500 allowed in a minute".
  amount(n, word = "") {
    if (!this.points.at(-1)?.rate) return "–"; // the load has only just started
    const number = format(Math.round(n));
    return (this.addsUp ? `${number} ${word} in a minute` : `${number}/s ${word}`).replace("  ", " ").trim();
  }

  // limitText describes the chart's line: the limit of all users together, such as "250/s". A line of sums
  // also includes what may pass on top of the limit, so the text names that: "50/hour + saved tokens".
  limitText() {
    const {perSecond, period} = this.load;
    if (!this.addsUp) return `${format(perSecond)}/s`;
    const seconds = Math.max(60, period), unit = Object.keys(units).find(u => seconds % units[u] === 0) ?? "second";
    const per = seconds === units[unit] ? `/${unit}` : ` per ${format(seconds / units[unit])} ${unit}s`;
    return [format(perSecond * seconds) + per, ...this.extras(perSecond * seconds)].join(" + ");
  }

  // extras returns the names of all that lifts a line of sums above count, the limit's own number.
  extras(count) {
    const {savedTokens, queues, users, slackTokens} = this.load, names = [];
    // A minute can overlap one more window than it holds, such as two windows of "100/minute fixed aligned".
    const isAboveLimit = this.last().most > Math.round(count) + users * slackTokens;
    if (savedTokens > 0) names.push(queues ? "queues" : "saved tokens");
    else if (isAboveLimit) names.push("another window");
    if (slackTokens > 0) names.push("slack");
    return names;
  }
}

// difference returns the growth from the counts q to the counts p, times a factor.
function difference(p, q, factor) {
  const allowed = Object.fromEntries(Object.keys(p.allowed).map(n => [n, (p.allowed[n] - (q.allowed[n] ?? 0)) * factor]));
  return {sent: (p.sent - q.sent) * factor, allowed, denied: (p.denied - q.denied) * factor, most: (p.most - q.most) * factor};
}

export const sum = numbers => Object.values(numbers).reduce((a, b) => a + b, 0);
