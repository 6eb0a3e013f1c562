// What a command would do, and how its output is shown.

/** @import {Printed} from './command.js' */

import { h } from './dom.js';
import { glyph } from './icons.js';
import { capitalized } from './words.js';

/** The commands that have `--dry-run`. @type {Record<string, string[]>} */
const DRY_RUNS = {
  service: ['create', 'update', 'scale', 'rollback', 'promote', 'abort', 'release', 'rebalance', 'rm'],
  stack: ['deploy', 'redeploy', 'rollback', 'promote', 'abort', 'rm'],
  node: ['drain', 'update', 'promote', 'demote', 'prune', 'rm'],
  volume: ['move', 'pin', 'unpin', 'restore', 'rm'],
  image: ['rm'],
  secret: ['replace', 'rm'],
  config: ['replace', 'rm'],
  network: ['rm'],
  certificate: ['rm'],
};
/** The exit code of a stack's dry run that has found changes. */
const EXIT_CHANGES = 10;
const WARNING = /^warning: /i;
/** A line of a difference, up to the name of its variable. */
const VARIABLE = /^(\s*[-+~] \S*\.Env: [^=\n]*=).*$/gm;

/** The dry run of a command, if it has one. @param {string[]} words */
export const dryRun = ([group, verb, ...rest]) =>
  DRY_RUNS[group]?.includes(verb)
    ? [group, verb, '--dry-run', ...rest.filter((word) => word !== '--detach')]
    : undefined;

/** @param {Printed} printed */
export const hasFailed = ({ code }) => code !== 0 && code !== EXIT_CHANGES;

/** @param {Printed} printed */
export const warningsOf = ({ out, err }) => [
  ...new Set(`${err}\n${out}`.split('\n').filter((line) => WARNING.test(line))),
];

/** @param {string} text */
export const withoutValues = (text) => text.replace(VARIABLE, '$1••••••');

/** @param {string} text */
export const warning = (text) => h('p.warning', null, glyph('warn'), h('span', null, text));

/** @param {Printed} printed @param {boolean} showsValues */
export function printedView(printed, showsValues) {
  const [out, err] = [printed.out, printed.err].map((text) =>
    text
      .split('\n')
      .filter((line) => !WARNING.test(line))
      .join('\n')
      .trim(),
  );
  const text = hasFailed(printed) ? out : `${out}\n${err}`.trim();
  return [
    warningsOf(printed).map((line) => warning(capitalized(line.replace(WARNING, '')))),
    text && h('pre.output', { tabindex: '0' }, showsValues ? text : withoutValues(text)),
    hasFailed(printed) && h('pre.failure', { role: 'alert' }, err || `skep ended with exit code ${printed.code}`),
  ];
}
