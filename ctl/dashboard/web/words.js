// How numbers, times and states are written.

/** @import {Task} from './types.js' */

import { now } from './live.js';

/** States of tasks, as the managers number them. */
export const ASSIGNED = 192;
export const RUNNING = 512;
export const COMPLETE = 576;
const SHUTDOWN = 640;
export const FAILED = 704;
export const REJECTED = 768;
/** @type {Record<number, string>} */
const TASK_STATES = {
  0: 'new',
  64: 'pending',
  [ASSIGNED]: 'assigned',
  256: 'accepted',
  320: 'preparing',
  384: 'ready',
  448: 'starting',
  [RUNNING]: 'running',
  [COMPLETE]: 'complete',
  [SHUTDOWN]: 'shutdown',
  [FAILED]: 'failed',
  [REJECTED]: 'rejected',
  800: 'remove',
  832: 'orphaned',
};

/** @param {Task} task */
export const stateOf = (task) => TASK_STATES[task.state] ?? 'unknown';

/**
 * @param {number} count
 * @param {string} noun
 * @param {string} [nouns]
 */
export const plural = (count, noun, nouns = `${noun}s`) => `${number(count)} ${count === 1 ? noun : nouns}`;

const digits = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const hundredths = new Intl.NumberFormat('en', { maximumFractionDigits: 2 });
/** @param {number} value */
export const number = (value) => digits.format(value);

/** @param {number} nanos */
export const cpus = (nanos) => hundredths.format(nanos / 1e9);

/** A limit or a reservation; empty if there is none. */
export const resources = (nanos = 0, memory = 0) =>
  [nanos && `${cpus(nanos)} CPU`, memory && bytes(memory)].filter(Boolean).join(', ');

/** @param {number} count */
export function bytes(count) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let value = count;
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${number(value)} ${units[unit]}`;
}

const SECOND = 1000;
export const MINUTE = 60 * SECOND;
export const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

/** @param {number} duration in milliseconds */
export function span(duration) {
  const value = Math.max(0, duration);
  if (value < 5 * SECOND) return 'a moment';
  if (value < MINUTE) return `${Math.floor(value / 5 / SECOND) * 5} s`;
  if (value < HOUR) return `${Math.floor(value / MINUTE)} min`;
  if (value < 2 * DAY) return `${Math.floor(value / HOUR)} h`;
  return `${Math.floor(value / DAY)} days`;
}

/** @param {number} at */
export const ago = (at) => (at ? `${span(now() - at)} ago` : '');

const dateAndTime = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium', hourCycle: 'h23' });
const timeOfDay = new Intl.DateTimeFormat(undefined, {
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
  hourCycle: 'h23',
});
/** @param {number} at */
export const time = (at) => (at ? dateAndTime.format(at) : '');
/** @param {number} at */
export const clock = (at) => (at ? timeOfDay.format(at) : '');

/**
 * The name of a task, as `skep service ps` has it.
 * @param {string} service
 * @param {{slot?: number, node?: string}} task
 * @param {string} hostname
 */
export const taskName = (service, task, hostname) => `${service}.${task.slot || hostname || task.node || '?'}`;

/** A text that begins with a name such as `web.1` stays as it is. @param {string} text */
export const capitalized = (text) => text.replace(/^(?!skep)[a-z](?=[a-z]*(,? |$))/, (letter) => letter.toUpperCase());
