// A button for each zone. It kills the zone, or starts the zone again if none of its replicas runs.

import {command} from "./command.js";
import {setText} from "./palette.js";

const buttons = new Map(); // by zone
const runs = r => r.state === "ready" || r.state === "joining";

function buttonOf(zone) {
  if (!buttons.has(zone)) {
    const button = document.createElement("button");
    button.type = "button";
    document.getElementById("zones").append(button);
    buttons.set(zone, button);
  }
  return buttons.get(zone);
}

async function startAll(replicas) {
  for (const {name} of replicas) {
    const error = await command("start", {name});
    if (error) return;
  }
}

export function show({replicas}) {
  for (const zone of new Set(replicas.map(r => r.zone))) {
    const button = buttonOf(zone);
    const members = replicas.filter(r => r.zone === zone);
    if (members.some(runs)) {
      setText(button, `Kill ${zone}`);
      button.className = "kill";
      button.disabled = !replicas.some(r => r.zone !== zone && runs(r));
      button.onclick = () => command("kill-zone", {name: zone});
    } else {
      setText(button, `Start ${zone} again`);
      button.className = "";
      button.disabled = members.some(r => r.state === "leaving");
      button.onclick = () => startAll(members);
    }
  }
}
