// Commands are sent as JSON. An error appears at the bottom of the window.

const errorBox = document.getElementById("error");

// command returns an empty text, or the error.
export async function command(name, body = {}) {
  try {
    const response = await fetch("api/" + name, {method: "POST", headers: {"Content-Type": "application/json"}, body: JSON.stringify(body)});
    const answer = await response.json();
    errorBox.textContent = response.ok ? "" : answer.error;
  } catch {
    errorBox.textContent = "The demo isn't responding.";
  }
  return errorBox.textContent;
}
