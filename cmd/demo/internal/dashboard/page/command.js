// Commands are sent as JSON. An error appears below the control that sent the command.

const errorBox = document.getElementById("error");
const errorText = document.getElementById("errorText");

const noAnswer = "The demo didn't answer this command.";

document.getElementById("closeError").addEventListener("click", () => { errorBox.hidden = true; });

// command sends the command with the given name, and shows an error near the element control. It returns
// undefined on success, or else the failure {error, field}, where field names an invalid field of the
// form.
export async function command(control, name, body = {}) {
  const failure = await post(name, body);
  errorBox.hidden = !failure;
  if (failure) {
    errorText.textContent = failure.error;
    control.closest("li, section").append(errorBox);
    errorBox.scrollIntoView({block: "nearest"});
  }
  return failure;
}

// hideNoAnswer hides the error of a command that got no answer. Call it when the demo answers again.
export function hideNoAnswer() {
  if (errorText.textContent === noAnswer) errorBox.hidden = true;
}

async function post(name, body) {
  try {
    const response = await fetch("api/" + name, {method: "POST", headers: {"Content-Type": "application/json"}, body: JSON.stringify(body)});
    const answer = await response.json();
    return response.ok ? undefined : answer;
  } catch {
    return {error: noAnswer};
  }
}

// onPress calls act when a button is pressed, but only once for a double click. By the second click,
// "Split the network" may have become "End the split", or another button may be in its place.
export function onPress(button, act) {
  let isActing = false;
  button.addEventListener("click", async e => {
    if (isActing || e.detail > 1) return;
    isActing = true;
    await act();
    isActing = false;
  });
}
