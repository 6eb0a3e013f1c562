// What is wrong now, and what could be better. The managers decide what is wrong, as for `skep doctor`; only the hints are
// computed here.

/** @import {Tables} from './swarm.js' */
/** @import {Action} from './actions.js' */
/** @import {Finding, Service} from './types.js' */

import { nodeActions, serviceActions } from './actions.js';
import { path } from './route.js';
import { computed } from './swarm.js';
import { RUNNING, capitalized } from './words.js';

/**
 * `level` is `bad` for a problem, `warn` for a warning, and `hint` for what could be better.
 * @typedef {{key: string, level: string, title: string, detail: string, href: string, action?: Action}} Problem
 * @typedef {(tables: Tables) => Problem[]} Rule
 */

/** More objects than this with the same hint are one line. */
const SINGLE_MAX = 4;

/** @param {Action[]} actions @param {string} name */
const action = (actions, name) => actions.find((one) => one.name === name);

/**
 * The page that a finding leads to, and the action that may help.
 * @param {Finding} finding
 * @param {Tables} tables
 * @returns {{href: string, action?: Action}}
 */
function target({ kind, objects }, tables) {
  const id = objects.length === 1 ? objects[0] : '';
  const [service, node] = [tables.service.get(id), tables.node.get(id)];
  if (service) {
    const help = kind === 'service-update' ? action(serviceActions(service), 'Roll back') : undefined;
    return { href: path('services', id), action: help };
  }
  if (node)
    return { href: path('nodes', id), action: kind === 'node-down' ? action(nodeActions(node), 'Remove') : undefined };
  if (kind.startsWith('node')) return { href: path('nodes', '', { state: 'problems' }) };
  if (kind.startsWith('service')) return { href: path('services') };
  return { href: path(kind.startsWith('network') ? 'networks' : 'managers') };
}

/** @type {Rule} */
const findings = (tables) =>
  (tables.finding.get('all') ?? []).map((finding, index) => ({
    key: `${finding.kind} ${index}`,
    level: finding.is_problem ? 'bad' : 'warn',
    title: capitalized(finding.what),
    detail: `${finding.advice} ${finding.commands.join('; ')}`.trim(),
    ...target(finding, tables),
  }));

/** @type {Rule} */
function room(tables) {
  let used = 0;
  let total = 0;
  for (const node of tables.node.values())
    if (node.state === 'ready' && node.availability === 'active') total += node.memory;
  for (const task of tables.task.values()) if (task.node && task.state <= RUNNING) used += task.memory;
  if (!total || used < 0.9 * total) return [];
  return [
    {
      key: 'room',
      level: 'hint',
      title: `${Math.round((100 * used) / total)} % of the memory is reserved`,
      href: path('nodes', '', { sort: 'Memory' }),
      detail: 'If a node is lost, its tasks may not fit on the others. Add a node, or reserve less.',
    },
  ];
}

/**
 * One line for each of a few services, or one for all.
 * @param {string} key
 * @param {Service[]} found
 * @param {string} what
 * @param {string} detail
 * @param {(service: Service) => Action | undefined} [help]
 * @returns {Problem[]}
 */
function advice(key, found, what, detail, help) {
  if (found.length > SINGLE_MAX) {
    return [
      {
        key,
        level: 'hint',
        title: `${found.length} services ${what.replace(/^has/, 'have')}`,
        detail,
        href: path('services', '', { show: key }),
      },
    ];
  }
  return found.map((service) => ({
    key: key + service.id,
    level: 'hint',
    title: `${service.name} ${what}`,
    detail,
    href: path('services', service.id),
    action: help?.(service),
  }));
}

/** A second replica of a service with local data would start without that data. */
export const isSingle = (/** @type {Service} */ service) =>
  service.mode === 'replicated' && service.replicas === 1 && !service.has_local_data;
export const isUnchecked = (/** @type {Service} */ service) =>
  !service.has_health_check && !service.mode.endsWith('job');

/** @type {Rule} */
const single = (tables) =>
  advice(
    'single',
    [...tables.service.values()].filter(isSingle),
    'has a single replica',
    'It is unavailable while its task restarts.',
    (service) => action(serviceActions(service), 'Scale'),
  );

/** @type {Rule} */
const unchecked = (tables) =>
  advice(
    'unchecked',
    [...tables.service.values()].filter(isUnchecked),
    'has no health check',
    'Unless its image has one, an update continues even if the new version does not respond.',
  );

/** The managers send the most severe findings first. @type {Rule[]} */
const RULES = [findings, room, single, unchecked];

export const problems = computed((tables) => RULES.flatMap((rule) => rule(tables)));
