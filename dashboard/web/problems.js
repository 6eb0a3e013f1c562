// What is wrong now, and what could be better. Each rule is a function of the tables, and says what to do.

/** @import {Tables} from './swarm.js' */
/** @import {Action} from './actions.js' */
/** @import {Service} from './types.js' */

import { nodeActions, serviceActions } from './actions.js';
import { nodeHealth, quorum, serviceHealth } from './health.js';
import { now } from './live.js';
import { path } from './route.js';
import { computed, tasksOnNode } from './swarm.js';
import { HOUR, RUNNING, capitalized, plural, span, time } from './words.js';

/**
 * `level` is `bad` for what is wrong now, `warn` for what will be, and `hint` for what could be better.
 * @typedef {{key: string, level: string, title: string, detail: string, href: string, at?: number, action?: Action}} Problem
 * @typedef {(tables: Tables) => Problem[]} Rule
 */

/** More objects than this with the same problem are one line. */
const SINGLE_MAX = 4;
/** Node certificates are renewed by themselves long before. */
const NODE_CERTIFICATE_MIN = 48 * HOUR;
const ROOT_CERTIFICATE_MIN = 60 * 24 * HOUR;

/** @param {Action[]} actions @param {string} name */
const action = (actions, name) => actions.find((one) => one.name === name);

/** @type {Rule} */
function noLeader(tables) {
  const raft = tables.raft.get('status');
  if (!raft || raft.leader) return [];
  return [
    {
      key: 'leader',
      level: 'bad',
      title: 'The swarm has no leader',
      href: path('managers'),
      detail: 'Containers go on, but nothing can be changed or replaced. Start managers until a majority runs.',
    },
  ];
}

/** @type {Rule} */
function managers(tables) {
  const { managers: all, reachable, margin } = quorum();
  /** @type {Problem[]} */
  const found = [];
  const lost = all.filter((node) => node.manager?.reachability !== 'reachable');
  if (lost.length) {
    found.push({
      key: 'managers',
      level: 'bad',
      href: path('managers'),
      title:
        lost.length === 1 ? `Manager ${lost[0].name} cannot be reached` : `${lost.length} managers cannot be reached`,
      detail:
        margin > 0
          ? `The swarm can lose ${plural(margin, 'more manager')}. Start it, or replace it.`
          : 'The swarm cannot lose another one: start it now, or replace it.',
    });
  } else if (all.length === 2) {
    found.push({
      key: 'managers',
      level: 'warn',
      title: 'Two managers are weaker than one',
      href: path('managers'),
      detail: 'If either is lost, nothing can be changed any more. Add a third one.',
    });
  } else if (all.length === 1 && tables.node.size > 1) {
    found.push({
      key: 'managers',
      level: 'hint',
      title: 'There is a single manager',
      href: path('managers'),
      detail: 'If it is lost, the swarm cannot be changed. Three managers survive the loss of one.',
    });
  } else if (all.length % 2 === 0 && reachable > 2) {
    found.push({
      key: 'managers',
      level: 'hint',
      title: `${all.length} managers survive no more losses than ${all.length - 1}`,
      href: path('managers'),
      detail: 'An odd number is better: add one, or demote one.',
    });
  }
  return found;
}

/** @type {Rule} */
function nodes(tables) {
  const down = [...tables.node.values()].filter(
    (node) => node.manager?.reachability !== 'unreachable' && ['bad', 'warn'].includes(nodeHealth(node).level),
  );
  if (down.length > SINGLE_MAX) {
    return [
      {
        key: 'nodes',
        level: 'bad',
        title: `${plural(down.length, 'node')} are down or silent`,
        href: path('nodes', '', { state: 'problems' }),
        detail: down.some((node) => node.held)
          ? 'So many at once look like a cut network, so their tasks are not replaced yet.'
          : 'Their tasks run on other nodes, as far as there is room.',
      },
    ];
  }
  return down.map((node) => {
    const left = tasksOnNode(node.id).filter((task) => task.state <= RUNNING && task.desired <= RUNNING).length;
    return {
      key: node.id,
      level: 'bad',
      title: `Node ${node.name} is ${nodeHealth(node).text}`,
      href: path('nodes', node.id),
      detail: `${left ? `${plural(left, 'task')} not replaced yet` : 'Its tasks were replaced'}. ${capitalized(node.message)}`,
      at: node.updated,
      action: action(nodeActions(node), 'Remove'),
    };
  });
}

/** @type {Rule} */
function services(tables) {
  const bad = [...tables.service.values()].filter((service) => serviceHealth(service).level === 'bad');
  return bad.map((service) => {
    const { text, why, running, wanted } = serviceHealth(service);
    const actions = serviceActions(service);
    return {
      key: service.id,
      level: 'bad',
      title: `${service.name}: ${text}`,
      href: path('services', service.id),
      detail: `${running} of ${wanted} run. ${capitalized(why)}`,
      at: service.update?.started ?? service.updated,
      action: service.update ? action(actions, 'Roll back') : undefined,
    };
  });
}

/** @type {Rule} */
const addresses = (tables) =>
  (tables.shortage.get('all') ?? []).map((text) => ({
    key: text,
    level: 'warn',
    title: 'A network runs out of addresses',
    detail: text,
    href: path('networks'),
  }));

/** @type {Rule} */
function certificates(tables) {
  /** @type {Problem[]} */
  const found = [];
  for (const { root_until: until } of tables.cluster.values()) {
    if (until && until - now() < ROOT_CERTIFICATE_MIN) {
      found.push({
        key: 'root',
        level: 'warn',
        title: `The root certificate ends in ${span(until - now())}`,
        href: path('managers'),
        detail: 'Run skep swarm ca --rotate: the swarm goes on meanwhile.',
      });
    }
  }
  const late = [...tables.node.values()].filter(
    ({ certificate_until: until, state }) =>
      state === 'ready' && until && until - now() < NODE_CERTIFICATE_MIN && until - now() > 0,
  );
  // With a short lifetime this is how it should be.
  if (late.length && late.length < tables.node.size / 2) {
    found.push({
      key: 'certificates',
      level: 'warn',
      title: `${plural(late.length, 'node')} did not renew the certificate`,
      href: path('nodes'),
      detail: `The first one ends at ${time(Math.min(...late.map((node) => node.certificate_until)))}. Check the node's log.`,
    });
  }
  return found;
}

/** @type {Rule} */
function versions(tables) {
  const all = new Set([...tables.manager.values()].map((manager) => manager.version));
  if (all.size < 2) return [];
  return [
    {
      key: 'versions',
      level: 'hint',
      title: 'Managers have different versions',
      href: path('managers'),
      detail: `${[...all].sort().join(', ')}. Finish the upgrade.`,
    },
  ];
}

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
      level: 'warn',
      title: `${Math.round((100 * used) / total)} % of the memory is reserved`,
      href: path('nodes', '', { sort: 'Memory' }),
      detail: 'If a node is lost, its tasks may find no place. Add a node, or reserve less.',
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

export const isSingle = (/** @type {Service} */ service) => service.mode === 'replicated' && service.replicas === 1;
export const isUnchecked = (/** @type {Service} */ service) =>
  !service.has_health_check && !service.mode.endsWith('job');

/** @type {Rule} */
const single = (tables) =>
  advice(
    'single',
    [...tables.service.values()].filter(isSingle),
    'has a single replica',
    'It is gone for a moment whenever its node or its container ends.',
    (service) => action(serviceActions(service), 'Scale'),
  );

/** @type {Rule} */
const unchecked = (tables) =>
  advice(
    'unchecked',
    [...tables.service.values()].filter(isUnchecked),
    'has no health check',
    'Unless its image has one, an update goes on although the new version does not answer.',
  );

/** Most severe first. @type {Rule[]} */
const RULES = [noLeader, managers, nodes, services, addresses, certificates, room, versions, single, unchecked];

const ORDER = ['bad', 'warn', 'hint'];
export const problems = computed((tables) =>
  RULES.flatMap((rule) => rule(tables)).sort((a, b) => ORDER.indexOf(a.level) - ORDER.indexOf(b.level)),
);
