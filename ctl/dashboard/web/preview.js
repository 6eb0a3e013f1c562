// What a command would do, and how its output is shown.

/** @import {Action} from './actions/action.js' */
/** @import {Printed} from './command.js' */

import { h } from './dom.js';
import { glyph } from './icons.js';
import { capitalized } from './words.js';

/** The commands that have `--dry-run`. @type {Record<string, string[]>} */
const DRY_RUNS = {
  up: ['--file=compose.yaml'],
  service: ['create', 'update', 'scale', 'rollback', 'promote', 'abort', 'release', 'rebalance', 'rm'],
  stack: ['deploy', 'redeploy', 'rollback', 'promote', 'abort', 'rm'],
  node: ['drain', 'update', 'promote', 'demote', 'prune', 'reboot', 'rm'],
  volume: ['move', 'pin', 'unpin', 'restore', 'rm'],
  image: ['update', 'rm'],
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
/** What a new service has without saying so. */
const DEFAULTS = [
  'EndpointSpec.Mode: vip',
  'TaskTemplate.ContainerSpec.Isolation: default',
  'TaskTemplate.ContainerSpec.Privileges.NoNewPrivileges: false',
  'TaskTemplate.ForceUpdate: 0',
  'TaskTemplate.RestartPolicy.MaxAttempts: 0',
  'TaskTemplate.Runtime: container',
  'UpdateConfig.MaxFailureRatio: 0',
  'RollbackConfig.MaxFailureRatio: 0',
].map((field) => `+ ${field}`);

/** The dry run of a command, if it has one. @param {string[]} words */
export const dryRun = ([group, verb, ...rest]) =>
  DRY_RUNS[group]?.includes(verb) && !rest.includes('--cancel')
    ? [group, verb, '--dry-run', ...rest.filter((word) => word !== '--detach')]
    : undefined;

/** @param {Printed} printed */
export const hasFailed = ({ code }) => code !== 0 && code !== EXIT_CHANGES;

/** @param {Printed} printed */
export const warningsOf = ({ out, err }) => [
  ...new Set(`${err}\n${out}`.split('\n').filter((line) => WARNING.test(line))),
];

/** A form has fields where a terminal has options. @param {Action} action @param {Printed} printed @returns {Printed} */
export function inWordsOf({ fields = [], omits }, printed) {
  const labels = new Map(fields.map(({ flag, label }) => [flag, `"${label}"`]));
  const lines = printed.err.split('\n').filter((line) => !omits?.test(line));
  // What stands in quotes is a command.
  const err = lines.join('\n').replace(/'skep [^']*'|--[a-z-]+/g, (found) => labels.get(found) ?? found);
  return { ...printed, err };
}

/**
 * The line that an error names as `FILE:NUMBER`, because a text field has no line numbers.
 * @param {string} error
 * @param {Record<string, string | Uint8Array>} files
 */
export function quotedLine(error, files) {
  const places = [...error.matchAll(/([^\s:]+):(\d+)/g)];
  const [, name, number] = places.find(([, file]) => typeof files[file] === 'string') ?? [];
  const text = name && String(files[name]).split(/\r?\n/)[Number(number) - 1];
  return (
    text &&
    h(
      'figure.changes',
      null,
      h('figcaption', null, `Line ${number} of `, h('bdi', null, name)),
      h('pre', { tabindex: '0' }, h('del', null, h('i', null, number), text)),
    )
  );
}

/** @param {string} text */
export const withoutValues = (text) => text.replace(VARIABLE, '$1••••••');

/** @param {string} text */
export const warning = (text) => h('p.warning', null, glyph('warn'), h('span', null, text));

/** @param {Printed} printed @param {boolean} showsValues */
export function printedView(printed, showsValues) {
  const [out, err] = [printed.out, printed.err].map((text) =>
    text
      .split('\n')
      .filter((line) => !WARNING.test(line) && !DEFAULTS.includes(line.trim()))
      .join('\n')
      .trim(),
  );
  // A dry run begins with its summary.
  const both = /^Summary:$/m.test(err) ? `${err}\n\n${out}` : `${out}\n${err}`;
  const text = hasFailed(printed) ? out : both.trim();
  return [
    warningsOf(printed).map((line) => warning(capitalized(line.replace(WARNING, '')))),
    text && h('pre.output', { tabindex: '0' }, showsValues ? text : withoutValues(text)),
    hasFailed(printed) && h('pre.failure', { role: 'alert' }, err || `skep ended with exit code ${printed.code}`),
  ];
}
