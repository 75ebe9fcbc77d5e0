// The page receives one stream of events, and shows the last update.

import {Chart} from "./chart.js";
import {Series} from "./series.js";
import * as events from "./events.js";
import * as load from "./load.js";
import * as replicas from "./replicas.js";
import * as zones from "./zones.js";
import {reducedMotion, setText} from "./palette.js";
import {initTheme} from "./theme.js";

const $ = id => document.getElementById(id);
const series = new Series();
const chart = new Chart($("chart"), series);

let lastTime = 0; // of an update, in milliseconds

const stream = new EventSource("api/stream");
const on = (name, show) => stream.addEventListener(name, e => show(JSON.parse(e.data)));
stream.addEventListener("error", () => setText($("summary"), "The demo isn't responding. Reconnecting …"));
on("chart", points => points.forEach(p => series.add(p)));
on("events", list => chart.mark(events.add(list)));
on("update", s => {
  if (s.t < lastTime) location.reload(); // the demo was started again
  lastTime = s.t;
  if (s.point) series.add(s.point);
  series.limit = s.load.perSecond;
  load.show(s, series);
  replicas.show(s, series);
  zones.show(s);
  chart.describe();
  if (reducedMotion()) chart.draw();
});

// The chart moves 30 times a second. With reduced motion it changes only with each update.
let drawn = 0;
function animate(now) {
  requestAnimationFrame(animate);
  if (now - drawn < 33 || reducedMotion()) return;
  drawn = now;
  chart.draw();
}

addEventListener("theme", () => chart.draw());
addEventListener("resize", () => chart.draw());
initTheme();
requestAnimationFrame(animate);
