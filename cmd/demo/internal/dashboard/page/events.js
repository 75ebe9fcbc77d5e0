// The list of events, with the newest at the top.

import {setText} from "./palette.js";

const list = document.getElementById("events");
const most = 60;
let last = 0; // the ID of the newest event in the list

export const lastID = () => last;

export function add(events) {
  for (const e of events) {
    last = e.id;
    const li = document.createElement("li");
    li.className = e.kind;
    li.innerHTML = "<time></time><span></span>";
    const s = Math.floor(e.t / 1000);
    li.firstChild.textContent = `${Math.floor(s / 60)}:${String(s % 60).padStart(2, "0")}`;
    setText(li.lastChild, e.text);
    list.prepend(li);
  }
  while (list.children.length > most) list.lastChild.remove();
}
