// The result of the load, and the form for another load.

import {command, onPress} from "./command.js";
import {format, setText} from "./palette.js";
import {sum} from "./series.js";

const $ = id => document.getElementById(id);
const form = $("load");
let running = {number: 0, slack: false}; // the load that the form was last filled from

// whole converts the text of a field to an integer from 0 to 1e9, which the demo's JSON decoder accepts.
// The demo then checks the range, and explains it in its error.
const whole = text => Math.max(0, Math.min(Math.round(Number(text)), 1e9));

form.addEventListener("submit", async e => {
  e.preventDefault();
  for (const input of form.elements) input.removeAttribute("aria-invalid");
  const {users, rate, limit, slack} = Object.fromEntries(new FormData(form));
  const failure = await command(form, "load", {users: whole(users), rate: whole(rate), limit, slack: Boolean(slack)});
  if (!failure) return;
  form.elements.slack.checked = running.slack; // the load was refused, so show the running load's setting
  const input = form.elements.namedItem(failure.field ?? "");
  if (!input) return;
  input.setAttribute("aria-invalid", "true");
  input.setAttribute("aria-describedby", "errorText");
  input.focus();
});

form.elements.slack.addEventListener("change", () => form.requestSubmit());

$("examples").addEventListener("click", e => {
  if (!e.target.matches("button")) return;
  form.elements.limit.value = e.target.textContent;
  form.requestSubmit();
});

onPress($("again"), () => command($("again"), "count"));
setText($("curl"), `curl -i "${location.origin}/try?limit=10/minute&key=alice"`);

export function show({load, replicas, unity, sidesDecideAlone}, series) {
  if (load.number !== running.number) {
    running = load;
    for (const name of ["users", "rate", "limit"]) form.elements[name].value = load[name];
    form.elements.slack.checked = load.slack;
  }
  setText($("title"), title(replicas, unity, sidesDecideAlone));
  setText($("summary"), summary(load, unity, series.sentPerSecond()));
  const last = series.last();
  setText($("chartTitle"), series.addsUp ? "Requests in the last minute" : "Requests per second");
  $("saved").hidden = !(series.addsUp && load.savedTokens > 0);
  setText($("saved"), explainSavedTokens(load));
  setText($("allowedRate"), series.amount(sum(last.allowed)));
  setText($("deniedRate"), series.amount(last.denied));
  setText($("median"), load.median < 10 ? load.median.toFixed(1) + " ms" : format(Math.round(load.median)) + " ms");
  setText($("noWait"), Math.round(load.noWait * 100) + " %");
  showVerdict(load);
}

function explainSavedTokens({savedTokens, queues}) {
  const amount = noun => `${format(savedTokens)} ${noun}${savedTokens === 1 ? "" : "s"}`;
  return queues
    ? `Each user has a queue for ${amount("request")}. Requests leave it at the limit's rate, but the chart counts them when they enter.`
    : `Each user starts with ${amount("saved token")}, and saves unused ones up to that number. They pass on top of the limit's rate.`;
}

function title(replicas, unity, sidesDecideAlone) {
  if (unity === "unknown") return "The demo isn't responding";
  if (unity === "split") return sidesDecideAlone ? "The network is split, so each side counts alone" : "The network is split";
  if (unity === "apart") return "The replicas count apart until they find each other";
  if (unity === "merging") return "The replicas are becoming one cluster again";
  const members = replicas.filter(r => r.state === "ready" || r.state === "frozen").length;
  return members > 1 ? `${members} replicas share one limit` : "One limit for all replicas";
}

function summary(load, unity, sent) {
  if (unity === "unknown") return "These are its last figures. The page reconnects when the demo runs again.";
  const users = load.users > 1 ? `${format(load.users)} users send` : "A user sends";
  // Below 100 requests per second, the measured rate varies too much to show that the demo is behind.
  const isBehind = load.rate >= 100 && sent < .9 * load.rate;
  const requests = isBehind
    ? `${format(Number(sent.toPrecision(2)))} requests per second, because the demo can't keep up with ${format(load.rate)}`
    : `${format(load.rate)} ${load.rate > 1 ? "requests" : "request"} per second`;
  const slack = load.slack ? ` with a slack of ${format(load.slackTokens)}` : "";
  const where = {
    split: "on each side of the split",
    apart: "in each group of replicas",
    merging: "but two replicas may still count the same user separately",
  }[unity] ?? "whichever replicas answer";
  return `${users} ${requests}. The limit for each user is ${load.limit}${slack}, ${where}.`;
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
