// The replicas, each with its figures and buttons.

import {command} from "./command.js";
import {color, setText} from "./palette.js";

const $ = id => document.getElementById(id);
const cards = new Map(); // by name

$("add").addEventListener("click", () => command("start"));
$("split").addEventListener("click", e => command(e.target.dataset.command));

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
    button.addEventListener("click", () => command(name, {name: r.name}));
  }
  return {li, part};
}

export function show({replicas, split}, series) {
  const allowed = series.last().allowed;
  const living = replicas.filter(r => r.state === "ready" || r.state === "joining").length;
  for (const r of replicas) {
    if (!cards.has(r.name)) {
      cards.set(r.name, newCard(r));
      $("replicas").replaceChildren(...replicas.filter(r => cards.has(r.name)).map(r => cards.get(r.name).li));
    }
    const {li, part} = cards.get(r.name);
    const ended = r.state === "stopped" || r.state === "killed";
    const frozen = r.state === "frozen";
    li.className = r.state;
    setText(part(".state"), (split && !ended ? `side ${"AB"[r.side]}, ` : "") + r.state);
    setText(part(".allowed"), ended ? "not running" : series.amount(allowed[r.number] ?? 0, "allowed"));
    setText(part(".share"), ended || frozen ? "the others decide for its keys" : `owns ${Math.round(r.share * 100)} % of all possible keys`);
    part("a").href = `http://${r.address}/metrics`;
    part("a").hidden = part(".stop").hidden = part(".freeze").hidden = part(".kill").hidden = ended;
    part(".start").hidden = !ended;
    part(".stop").disabled = part(".freeze").disabled = part(".kill").disabled = r.state === "leaving" || frozen || living < 2;
  }
  $("split").disabled = !split && living < 2;
  $("split").dataset.command = split ? "heal" : "split";
  setText($("split"), split ? "End the split" : "Split the network");
}
