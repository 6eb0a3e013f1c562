// The time range of plots and events. It is in the address: the time up to now (`range=45m`), or two times with a slash
// between them.

import { now } from './live.js';
import { choice } from './parts.js';
import { chosen, go, withChoices } from './route.js';
import { HOUR, MINUTE, clock } from './words.js';

/** The first one holds without a choice. @type {[string, string][]} */
const USUAL = [
  ['1h', '1 h'],
  ['15m', '15 min'],
  ['6h', '6 h'],
];

/** @typedef {{start: number, end: number, isFixed: boolean}} Range */

/**
 * Reads a range; `null` if the text is none.
 * @param {string} text
 * @param {number} present
 * @returns {Range | null}
 */
export function parseRange(text, present) {
  const [, hours = 0, minutes = 0] = /^(?:(\d{1,4})h)?(?:(\d{1,4})m)?$/i.exec(text) ?? [];
  const length = Number(hours) * HOUR + Number(minutes) * MINUTE;
  if (length) return { start: present - length, end: present, isFixed: false };
  const [start, end, ...more] = text.split('/').map((time) => (/^\d{4}-/.test(time) ? Date.parse(time) : NaN));
  return start < end && !more.length ? { start, end, isFixed: true } : null;
}

/** @returns {Range} */
export const range = () => parseRange(chosen('range'), now()) ?? { start: now() - HOUR, end: now(), isFixed: false };

/** Whether a time is in a range. The clocks of nodes may be ahead. @param {Range} within @param {number} at */
export const contains = ({ start, end, isFixed }, at) => at >= start && (!isFixed || at <= end);

/** Shows the time between two times, until the browser goes back. @param {number} start @param {number} end */
export function chooseRange(start, end) {
  const seconds = [Math.floor(start / 1000), Math.ceil(end / 1000)];
  const times = seconds.map((second) => new Date(1000 * second).toISOString().replace('.000', ''));
  const top = window.scrollY;
  go(withChoices({ range: times.join('/') }));
  scrollTo(0, top);
}

/** The usual ranges, and the chosen one if it is another. */
export function rangeChoice() {
  const text = chosen('range');
  const options = [...USUAL];
  if (text && !USUAL.some(([usual]) => usual === text)) {
    const own = parseRange(text, now());
    if (own) options.push([text, own.isFixed ? `${clock(own.start)} to ${clock(own.end)}` : text]);
    else options.push([text, 'Invalid range: showing 1 h']);
  }
  return choice('range', 'Time range', options);
}
