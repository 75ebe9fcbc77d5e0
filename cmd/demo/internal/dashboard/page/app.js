// The page asks for the demo's state five times a second, and shows it.

import {Chart} from "./chart.js";
import {hideNoAnswer} from "./command.js";
import {Series} from "./series.js";
import * as events from "./events.js";
import * as load from "./load.js";
import * as replicas from "./replicas.js";
import * as zones from "./zones.js";
import {reducedMotion} from "./palette.js";
import {initTheme} from "./theme.js";

const $ = id => document.getElementById(id);
const series = new Series();
const chart = new Chart($("chart"), series);

const refreshInterval = 200, requestTimeout = 5000; // milliseconds
let last; // the latest state
let isConnected = true; // the latest request for the state got an answer

// fetchState returns the state with the points and events that are new, or nothing after an error.
async function fetchState() {
  try {
    const response = await fetch(`api/state?t=${last?.t ?? 0}&event=${events.lastID()}`, {signal: AbortSignal.timeout(requestTimeout)});
    return response.ok ? await response.json() : undefined;
  } catch {
    return undefined;
  }
}

function show(state) {
  series.load = state.load;
  state.points.forEach(p => series.add(p));
  events.add(state.events);
  chart.mark(state.events);
  load.show(state, series);
  replicas.show(state, series);
  zones.show(state);
  chart.describe();
  if (reducedMotion()) chart.draw();
}

// unknown returns the state to show while the demo doesn't answer: the last state, with the cluster and
// each replica marked as unknown.
function unknown(state) {
  return {...state, unity: "unknown", replicas: state.replicas.map(r => ({...r, state: "unknown"})), points: [], events: []};
}

async function refresh() {
  const state = await fetchState();
  const isAnotherRun = state && last && state.run !== last.run;
  if (isAnotherRun) return location.reload();
  setTimeout(refresh, refreshInterval);
  if (state && !isConnected) hideNoAnswer();
  isConnected = Boolean(state);
  last = state ?? last;
  if (last) show(state ?? unknown(last));
}

// The chart is drawn 30 times a second, so that it scrolls smoothly. If the user's system asks for
// reduced motion, the chart is drawn only when a new state arrives.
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
refresh();
requestAnimationFrame(animate);
