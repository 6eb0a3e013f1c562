// Keys that work on every page.

import { drawNow, redraw } from './frame.js';
import { offeredPages } from './pages.js';
import { openPalette } from './palette.js';
import { go, path } from './route.js';
import { help } from './shell.js';

/** Time for the second key after `g`. */
const SECOND_MAX = 1_500;
let leadingAt = -Infinity;

/** @param {KeyboardEvent} event */
function keydown(event) {
  if (event.key.toLowerCase() === 'k' && (event.ctrlKey || event.metaKey)) {
    event.preventDefault();
    if (!document.querySelector('dialog')) openPalette();
    return;
  }
  const target = /** @type {HTMLElement} */ (event.target);
  if (event.ctrlKey || event.metaKey || event.altKey || target.closest('input, textarea, select, dialog')) return;
  const isSecond = event.timeStamp - leadingAt < SECOND_MAX;
  leadingAt = event.key === 'g' ? event.timeStamp : -Infinity;
  const page = isSecond && offeredPages().find((one) => one.keys === event.key);
  if (page) go(path(page.name));
  else if (event.key === '/') {
    // The key before may have led to another page.
    drawNow();
    /** @type {HTMLElement | null} */ (document.querySelector('main input.filter'))?.focus();
  } else if (event.key === '?') {
    help.isOpen = true;
    redraw();
  } else return;
  event.preventDefault();
}

export const listenToKeys = () => addEventListener('keydown', keydown);
