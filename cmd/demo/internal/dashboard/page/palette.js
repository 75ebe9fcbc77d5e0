// Colours and small helpers.

const colors = [
  "#3a82d8", "#e0893a", "#1fa187", "#b565bd", "#d7a92b", "#d9596f",
  "#35a8c0", "#936f4d", "#7078dc", "#80a83c", "#cc6fa6", "#64829c",
];

// color returns the colour of a replica. The 13th replica has the colour of the first.
export const color = number => colors[(number - 1) % colors.length];

// variable returns a colour of style.css.
export const variable = name => getComputedStyle(document.documentElement).getPropertyValue(name).trim();

// reducedMotion reports whether the user's system asks for fewer animations.
export const reducedMotion = () => matchMedia("(prefers-reduced-motion: reduce)").matches;

// prepare clears a canvas and adapts the resolution. The result draws in CSS pixels.
export function prepare(canvas) {
  const {clientWidth: width, clientHeight: height} = canvas;
  const scale = window.devicePixelRatio || 1;
  if (canvas.width !== Math.round(width * scale) || canvas.height !== Math.round(height * scale)) {
    canvas.width = Math.round(width * scale);
    canvas.height = Math.round(height * scale);
  }
  const draw = canvas.getContext("2d");
  draw.setTransform(scale, 0, 0, scale, 0, 0);
  draw.clearRect(0, 0, width, height);
  return {draw, width, height};
}

// setText changes a text only if the new text differs, so that screen readers don't repeat it. It
// keeps each number on one line with its unit.
export function setText(element, text) {
  text = String(text).replace(/(\d) (?=%|(ms|s|min)\b)/g, "$1\u00a0");
  if (element.textContent !== text) element.textContent = text;
}

export const format = n => n.toLocaleString("en", {maximumFractionDigits: n < 10 && n % 1 ? 1 : 0});
