// The numbers of the overview: what the swarm has, and how much of it is in use.

import { h } from '../dom.js';
import { isCurrent, nodeHealth, quorum, serviceHealth } from '../health.js';
import { shares } from '../parts.js';
import { path } from '../route.js';
import { computed, swarm } from '../swarm.js';
import { ASSIGNED, RUNNING, bytes, cpus, number } from '../words.js';

export const numbers = computed((tables) => {
  const nodes = { ok: 0, off: 0, busy: 0, warn: 0, bad: 0 };
  for (const node of tables.node.values()) {
    nodes[/** @type {keyof typeof nodes} */ (nodeHealth(node).level)] += 1;
  }
  const services = { ok: 0, busy: 0, bad: 0, off: 0 };
  for (const service of tables.service.values())
    services[/** @type {keyof typeof services} */ (serviceHealth(service).level)] += 1;
  const tasks = { running: 0, starting: 0, waiting: 0 };
  for (const task of tables.task.values()) {
    if (!isCurrent(task)) continue;
    if (task.state === RUNNING) tasks.running += 1;
    else if (task.state < ASSIGNED) tasks.waiting += 1;
    else tasks.starting += 1;
  }
  return { nodes, services, tasks };
});

/**
 * A number with what it is made of.
 * @param {string} name
 * @param {string} href
 * @param {string} value
 * @param {import('../dom.js').Child} detail
 * @param {import('../dom.js').Child} [bar]
 */
const tile = (name, href, value, detail, bar) =>
  h(
    'a.tile',
    { key: name, href },
    h('span.name', null, name),
    h('b', null, value),
    bar,
    h('span.detail', null, detail),
  );

/** Counts in words, without those that are 0. @param {[number, string][]} pairs */
const counted = (pairs) =>
  pairs
    .filter(([count]) => count)
    .map(([count, word]) => `${number(count)} ${word}`)
    .join(', ');

/**
 * @param {string} name
 * @param {string} href
 * @param {[number, number]} amounts what is used, and what there is
 * @param {string} detail
 */
function shareTile(name, href, [used, total], detail) {
  const percent = (100 * used) / total;
  const bar = shares([{ level: percent > 90 ? 'warn' : 'plain', count: used }], total);
  return tile(name, href, used && percent < 1 ? '< 1 %' : `${Math.round(percent)} %`, detail, bar);
}

/**
 * A user of some stacks does not learn what the nodes have.
 * @param {'CPU' | 'Memory'} name
 * @param {import('../types.js').Amounts} amounts
 */
function usageTile(name, { used, by_tasks: byTasks, total }) {
  const text = name === 'CPU' ? cpus : bytes;
  const unit = name === 'CPU' ? ' CPUs' : '';
  if (!total) return tile(`${name} in use`, path('tasks'), text(byTasks) + unit, 'by the tasks of your stacks');
  return shareTile(
    `${name} in use`,
    path('nodes', '', { sort: `-${name} used` }),
    [used, total],
    `${text(used)} of ${text(total)}${unit}; tasks use ${text(byTasks)}`,
  );
}

/** @param {NonNullable<import('../types.js').Load['disk']>} disk */
function diskTile({ node, used, total }) {
  const name = swarm.tables.node.size > 1 ? `Disk in use on ${node}, the fullest` : 'Disk in use';
  return shareTile(name, path('nodes', node), [used, total], `${bytes(total - used)} of ${bytes(total)} are free`);
}

/** Nothing until a node reports its usage. */
export function loadTiles() {
  const load = swarm.tables.load.get('all');
  if (!load?.is_known) return null;
  const { cpu, memory, disk } = load;
  return h('div.tiles', { key: 'load' }, usageTile('CPU', cpu), usageTile('Memory', memory), disk && diskTile(disk));
}

export function tiles() {
  const { nodes, services, tasks } = numbers();
  const { managers, reachable, margin } = quorum();
  const parts = (/** @type {Record<string, number>} */ counts) =>
    Object.entries(counts).map(([level, count]) => ({ level, count }));
  const tolerance = margin > 0 ? `can lose ${margin}` : margin < 0 ? 'no majority' : 'can lose none';
  const allNodes = swarm.tables.node.size;
  const wanted = tasks.running + tasks.starting + tasks.waiting;
  return h(
    'div.tiles',
    null,
    tile(
      'Managers',
      path('managers'),
      managers.length ? `${reachable} of ${managers.length}` : '–',
      managers.length ? tolerance : 'not known yet',
      shares([
        { level: 'ok', count: reachable },
        { level: 'bad', count: managers.length - reachable },
      ]),
    ),
    tile(
      'Nodes',
      path('nodes'),
      number(allNodes),
      counted([
        [nodes.ok, 'ready'],
        [nodes.off, 'drained or paused'],
        [nodes.busy, 'unknown'],
        [nodes.warn, 'silent'],
        [nodes.bad, 'down'],
      ]) || 'none',
      shares(parts(nodes)),
    ),
    tile(
      'Services',
      path('services'),
      number(swarm.tables.service.size),
      counted([
        [services.ok, 'running'],
        [services.busy, 'changing'],
        [services.bad, 'in trouble'],
        [services.off, 'off'],
      ]) || 'none yet',
      shares(parts(services)),
    ),
    tile(
      'Tasks',
      path('tasks'),
      number(wanted),
      counted([
        [tasks.running, 'running'],
        [tasks.starting, 'starting'],
        [tasks.waiting, 'waiting'],
      ]) || 'none',
      shares([
        { level: 'ok', count: tasks.running },
        { level: 'busy', count: tasks.starting },
        { level: 'warn', count: tasks.waiting },
      ]),
    ),
  );
}
