// The numbers of the overview: what the swarm has, and how much of it is in use.

import { h } from '../dom.js';
import { isCurrent, nodeHealth, serviceHealth } from '../health.js';
import { shares } from '../parts.js';
import { path } from '../route.js';
import { computed, swarm } from '../swarm.js';
import { ASSIGNED, RUNNING, bytes, cpus, number } from '../words.js';

const numbers = computed((tables) => {
  const nodes = { ok: 0, off: 0, busy: 0, warn: 0, bad: 0 };
  for (const node of tables.node.values()) {
    nodes[/** @type {keyof typeof nodes} */ (nodeHealth(node).level)] += 1;
  }
  const services = { ok: 0, busy: 0, warn: 0, bad: 0, off: 0 };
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
  const { voters = 0, working = 0, text = 'not checked yet' } = swarm.tables.quorum.get('all') ?? {};
  const isKnown = swarm.tables.raft.get('status')?.has_leader;
  const parts = (/** @type {Record<string, number>} */ counts) =>
    Object.entries(counts).map(([level, count]) => ({ level, count }));
  const allNodes = swarm.tables.node.size;
  const wanted = tasks.running + tasks.starting + tasks.waiting;
  return h(
    'div.tiles',
    null,
    tile(
      'Managers',
      path('managers'),
      voters ? `${working} of ${voters}` : '–',
      text,
      shares([
        { level: 'ok', count: working },
        { level: 'bad', count: voters - working },
      ]),
    ),
    tile(
      'Nodes',
      path('nodes'),
      number(allNodes),
      counted([
        [nodes.ok, 'ready'],
        [nodes.off, isKnown ? 'drained or paused' : 'not known'],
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
        [services.warn, 'with a warning'],
        [services.bad, 'in trouble'],
        [services.off, isKnown ? 'stopped or idle' : 'not known'],
      ]) || 'none yet',
      shares(parts(services)),
    ),
    tile(
      'Tasks',
      path('tasks'),
      number(wanted),
      counted([
        [tasks.running, isKnown ? 'running' : 'last known as running'],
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
