// Each curl command on the page gets a button that sends the request and shows the answer.

import {initTheme} from "./theme.js";

// parse returns the path and the options of fetch for a curl command.
function parse(command) {
  const value = option => command.match(new RegExp(` ${option} (?:'([^']*)'|(\\S+))`))?.slice(1).find(Boolean);
  const headers = {}, user = value("-u"), header = value("-H")?.split(": ");
  if (user) headers.Authorization = "Basic " + btoa(user);
  if (header) headers[header[0]] = header[1];
  return [command.split(" ").at(-1), {method: value("-X") ?? "GET", headers, cache: "no-store"}];
}

async function send(path, options, answer) {
  try {
    const response = await fetch(path, options);
    const body = await response.text();
    const type = response.headers.get("Content-Type");
    const text = type.startsWith("text/html") ? new DOMParser().parseFromString(body, "text/html").body.textContent
      : type === "application/problem+json" ? JSON.parse(body).detail : body;
    const remaining = response.headers.get("X-RateLimit-Remaining");
    answer.className = response.ok ? "answer" : "answer denied";
    answer.textContent = `${response.status} from ${response.headers.get("X-Served-By")}: ${text.replace(/\s+/g, " ").trim()}`;
    if (remaining !== null) answer.textContent += ` (X-RateLimit-Remaining: ${remaining})`;
  } catch {
    answer.className = "answer failed";
    answer.textContent = "The demo didn't answer this request.";
  }
}

for (const li of document.querySelectorAll(".requests li")) {
  const code = li.querySelector("code"), [path, options] = parse(code.textContent);
  // A phone may break the line before each segment of the path.
  const segments = path.split(/(?=\/)/).flatMap(segment => [document.createElement("wbr"), segment]);
  code.replaceChildren(code.textContent.replace(path, location.origin), ...segments);
  const button = document.createElement("button"), answer = document.createElement("output");
  button.type = "button";
  button.textContent = "Send";
  button.setAttribute("aria-label", "Send " + code.textContent);
  button.addEventListener("click", () => send(path, options, answer));
  answer.className = "answer";
  li.append(button, answer);
}
initTheme();
