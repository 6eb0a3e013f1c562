// When the page is drawn: with the next frame of the screen after somebody did something, and less often when only the
// swarm has changed and drawing takes long, so that the page always answers at once.

/** After a drawing, so many times its duration are left to the browser. */
const REST = 3;

let draw = () => {};
let isWaiting = false;
let isPressed = false;
/** @type {ReturnType<typeof setTimeout> | undefined} */
let later;
let duration = 0;
let endedAt = 0;

/**
 * Sets what draws the page.
 * @param {() => void} drawPage
 */
export function drawWith(drawPage) {
  draw = drawPage;
}

/** Draws nothing while a button or a link is pressed. If it moved before the release, the click would be lost. */
export function pauseDuringClicks() {
  const release = () => {
    if (isPressed) requestAnimationFrame(drawNow);
    isPressed = false;
  };
  addEventListener('pointerdown', ({ button, target }) => {
    if (button === 0 && target instanceof Element && target.closest('a, button:enabled, summary')) isPressed = true;
  });
  for (const name of ['pointerup', 'pointercancel', 'contextmenu', 'blur']) addEventListener(name, release);
}

/** Draws the page with the next frame. */
export function redraw() {
  if (isWaiting) return;
  isWaiting = true;
  requestAnimationFrame(drawNow);
}

/** Draws at once what waits for the next frame. */
export function drawNow() {
  if (!isWaiting || isPressed) return;
  isWaiting = false;
  clearTimeout(later);
  later = undefined;
  const start = performance.now();
  draw();
  endedAt = performance.now();
  duration = endedAt - start;
}

/** Draws the page soon, because the swarm has changed. */
export function redrawSoon() {
  if (isWaiting || later !== undefined) return;
  const rest = endedAt + REST * duration - performance.now();
  if (rest <= 0) redraw();
  else later = setTimeout(redraw, rest);
}
