// The replicas, each with its figures and buttons.

import {command, onPress} from "./command.js";
import {color, setText} from "./palette.js";

const $ = id => document.getElementById(id);
const cards = new Map(); // by name
const newsTTL = 60; // seconds for which a split's outcome stays beside the replicas; the log keeps it

export const runs = r => r.state === "ready" || r.state === "joining";
export const hasEnded = r => r.state === "stopped" || r.state === "killed";

onPress($("add"), () => command($("add"), "start"));
onPress($("split"), () => command($("split"), $("split").dataset.command));

function newCard(r) {
  const li = document.createElement("li");
  li.style.setProperty("--color", color(r.number));
  li.innerHTML = `
    <header><h3></h3><span class="note zone"></span><span class="state"></span></header>
    <p class="allowed"></p>
    <p class="note share"></p>
    <div class="buttons"><button type="button" class="stop">Stop</button><button type="button" class="freeze">Freeze</button><button type="button" class="kill">Kill</button><button type="button" class="start">Start again</button><a class="note">Metrics</a></div>`;
  const part = selector => li.querySelector(selector);
  part("h3").textContent = r.name;
  part(".zone").textContent = r.zone;
  for (const name of ["stop", "freeze", "kill", "start"]) {
    const button = part("." + name);
    button.setAttribute("aria-label", `${button.textContent} ${r.name}`);
    onPress(button, () => command(button, name, {name: r.name}));
  }
  return {li, part};
}

// describe returns the two lines of a replica's card: its allowed requests, and who decides for its
// keys.
function describe(r, replicas, series) {
  if (r.state === "unknown") return ["–", "the demo isn't responding"];
  const hasPeer = replicas.some(other => runs(other) && other.side === r.side);
  const standIn = hasPeer ? "the others decide for its keys" : "no other replica runs on its side";
  if (hasEnded(r)) return ["not running", standIn];
  const allowed = series.amount(series.last().allowed[r.number] ?? 0, "allowed");
  return [allowed, r.state === "frozen" ? standIn : `owns ${Math.round(r.share * 100)} % of all possible keys`];
}

// describeSplit returns the latest line about a split with its age, or "" if the split is long over.
function describeSplit(news, now, isSplit) {
  if (!news) return "";
  const age = Math.floor((now - news.t) / 1000);
  if (!isSplit && age >= newsTTL) return "";
  return `${news.text} (${age < 60 ? age + " s" : Math.floor(age / 60) + " min"} ago)`;
}

export function show({t, replicas, unity, splitNews}, series) {
  const split = unity === "split", living = replicas.filter(runs).length;
  for (const r of replicas) {
    if (!cards.has(r.name)) {
      cards.set(r.name, newCard(r));
      $("replicas").replaceChildren(...replicas.filter(r => cards.has(r.name)).map(r => cards.get(r.name).li));
    }
    const {li, part} = cards.get(r.name);
    const ended = hasEnded(r), [allowed, share] = describe(r, replicas, series);
    li.className = r.state;
    setText(part(".state"), (split ? `side ${"AB"[r.side]}, ` : "") + r.state);
    setText(part(".allowed"), allowed);
    setText(part(".share"), share);
    part("a").href = `http://${r.address}/metrics`;
    part("a").hidden = part(".stop").hidden = part(".freeze").hidden = part(".kill").hidden = ended;
    part(".start").hidden = !ended;
    part(".stop").disabled = part(".freeze").disabled = part(".kill").disabled = !runs(r) || living < 2;
  }
  setText($("splitNews"), describeSplit(splitNews, t, split));
  $("add").disabled = unity === "unknown";
  $("split").disabled = !split && living < 2;
  $("split").dataset.command = split ? "heal" : "split";
  setText($("split"), split ? "End the split" : "Split the network");
}
