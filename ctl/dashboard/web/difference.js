// The difference between two specs, setting by setting.

import { bytes, cpus, number } from './words.js';

/** @typedef {{name: string, before: string | undefined, after: string | undefined}} Difference */

const UPDATE = {
  Parallelism: '1',
  FailureAction: 'pause',
  Monitor: '5 s',
  MaxFailureRatio: '0',
  Order: 'stop-first',
  Delay: '0 s',
};
/** What holds where a spec says nothing. `inspect` fills it in for the present one only. @type {Record<string, string>} */
const DEFAULTS = {
  'TaskTemplate.ContainerSpec.StopGracePeriod': '10 s',
  'TaskTemplate.RestartPolicy.Condition': 'any',
  'TaskTemplate.RestartPolicy.Delay': '5 s',
  'TaskTemplate.RestartPolicy.MaxAttempts': '0',
  ...Object.fromEntries(
    Object.entries(UPDATE).flatMap(([name, value]) => [
      [`UpdateConfig.${name}`, value],
      [`RollbackConfig.${name}`, value],
    ]),
  ),
};

/** A value as people write it; the specs have nanoseconds and bytes. @param {string} name @param {any} value */
export function written(name, value) {
  if (typeof value !== 'number') return String(value);
  if (/(Delay|Monitor|Period|Interval|Timeout|Window)$/.test(name)) return `${number(value / 1e9)} s`;
  if (name.endsWith('NanoCPUs')) return `${cpus(value)} CPU`;
  return name.endsWith('MemoryBytes') ? bytes(value) : String(value);
}

/**
 * Each value with its path: `{a: {b: 1}}` has `a.b`. Lists of texts are one value, since a word in them has no name.
 * @param {any} value
 * @param {string} name
 * @param {Map<string, string>} found
 */
function flatten(value, name, found) {
  const isList = Array.isArray(value) && value.every((one) => typeof one !== 'object');
  if (value === null || typeof value !== 'object') found.set(name, written(name, value));
  else if (name.endsWith('ContainerSpec.Env')) {
    for (const [key, ...rest] of value.map((/** @type {string} */ pair) => pair.split('=')))
      found.set(`${name}.${key}`, rest.join('='));
  } else if (isList) found.set(name, value.join(' '));
  else for (const [key, inner] of Object.entries(value)) flatten(inner, name ? `${name}.${key}` : key, found);
  return found;
}

/**
 * @param {any} previous
 * @param {any} present
 * @returns {Difference[]}
 */
export function differences(previous, present) {
  const old = flatten(previous ?? {}, '', new Map());
  const now = flatten(present ?? {}, '', new Map());
  return (
    [...new Set([...old.keys(), ...now.keys()])]
      // Counts how often an update was forced.
      .filter((name) => !name.endsWith('ForceUpdate'))
      .map((name) => ({ name, before: old.get(name) ?? DEFAULTS[name], after: now.get(name) ?? DEFAULTS[name] }))
      .filter(({ before, after }) => before !== after)
      .map((one) => ({ ...one, name: one.name.replace(/^TaskTemplate\.(ContainerSpec\.)?/, '') }))
  );
}
