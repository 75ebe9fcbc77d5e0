// The result of the load, and the form for another load.

import {command} from "./command.js";
import {format, setText} from "./palette.js";
import {sum} from "./series.js";

const $ = id => document.getElementById(id);
const form = $("load");
let shown = 0; // number of the load in the form

form.addEventListener("submit", async e => {
  e.preventDefault();
  for (const input of form.elements) input.removeAttribute("aria-invalid");
  const {users, rate, limit, slack} = Object.fromEntries(new FormData(form));
  const error = await command("load", {users: Math.round(Number(users)), rate: Math.round(Number(rate)), limit, slack: Boolean(slack)});
  const input = error && form.elements.namedItem(error.split(/[ :]/)[0]); // an error begins with the name of the field
  if (!input) return;
  input.setAttribute("aria-invalid", "true");
  input.setAttribute("aria-describedby", "error");
  input.focus();
});

form.elements.slack.addEventListener("change", () => form.requestSubmit());

$("examples").addEventListener("click", e => {
  if (!e.target.matches("button")) return;
  form.elements.limit.value = e.target.textContent;
  form.requestSubmit();
});

$("again").addEventListener("click", () => command("count"));
setText($("curl"), `curl -i "${location.origin}/try?limit=10/minute&key=alice"`);

export function show({load, replicas, split}, series) {
  if (load.number !== shown) {
    shown = load.number;
    for (const name of ["users", "rate", "limit"]) form.elements[name].value = load[name];
    form.elements.slack.checked = load.slack;
  }
  setText($("title"), title(replicas, split));
  setText($("summary"), `${load.users > 1 ? format(load.users) + " users send" : "A user sends"} ${format(load.rate)} ${load.rate > 1 ? "requests" : "request"} per second. ` +
    `The limit for each user is ${load.limit}${load.slack ? " with a slack of " + format(load.slackTokens) : ""}, ${split ? "on each side of the split" : "whichever replicas answer"}.`);
  const last = series.last();
  setText($("chartTitle"), series.slow() ? "Requests in the last minute" : "Requests per second");
  setText($("allowedRate"), series.amount(sum(last.allowed)));
  setText($("deniedRate"), series.amount(last.denied));
  setText($("median"), load.median < 10 ? load.median.toFixed(1) + " ms" : format(Math.round(load.median)) + " ms");
  setText($("noWait"), Math.round(load.noWait * 100) + " %");
  showVerdict(load);
}

function title(replicas, split) {
  if (split) return "The network is split, so each side counts alone";
  const living = replicas.filter(r => r.state === "ready").length;
  return living > 1 ? `${living} replicas share one limit` : "One limit for all replicas";
}

// showVerdict compares the requests over the limit with Shoal's guarantees.
function showVerdict(load) {
  setText($("over"), format(load.over));
  setText($("allowed"), format(load.allowed));
  $("plusSlack").hidden = !load.slack;
  const reasons = [...load.reasons ?? []];
  if (!load.bound) reasons.push("The demo checks every decision independently, for each user across all replicas.");
  else if (load.over) reasons.push(`In this situation, Shoal guarantees that no more than ${format(load.bound)} can be over the limit.`);
  else reasons.push("This time it made no difference.");
  setText($("reason"), reasons.join(" "));
  $("verdict").classList.toggle("over", load.over > 0 && load.over <= load.bound);
  $("verdict").classList.toggle("broken", load.over > load.bound);
}
