// Everything at a glance: what is wrong now first, then how much runs, then what happened.

/** @import {Problem} from '../problems.js' */

import { generalActions } from '../actions/services.js';
import { deployActions } from '../actions/stacks.js';
import { actionButton } from '../dialog.js';
import { h } from '../dom.js';
import {
  failuresByService,
  isCurrent,
  leader,
  nodeHealth,
  outage,
  quorum,
  serviceHealth,
  takesTasks,
} from '../health.js';
import { glyph } from '../icons.js';
import { heading, nothing, section, shares, usage, when } from '../parts.js';
import { plot } from '../plot.js';
import { rangeChoice } from '../range.js';
import { problems } from '../problems.js';
import { chosen, path } from '../route.js';
import { computed, swarm } from '../swarm.js';
import { ASSIGNED, RUNNING, bytes, cpus, number, plural } from '../words.js';

/** Advice that is shown; problems are all shown. */
const HINTS_MAX = 6;
const FAILURES_SHOWN = 8;

/** @param {import('../remedies.js').Remedy} remedy */
function remedyView({ name, href, action }) {
  if (action) return actionButton(action, true);
  return href ? h('a.button.small', { href }, name) : h('code', null, name);
}

/** @param {Problem[]} list */
export const problemList = (list) =>
  list.length > 0 && h('ul.problems', { 'aria-label': 'Problems' }, list.map(problemLine));

/** @param {Problem} problem */
const problemLine = (problem) =>
  h(
    `li.${problem.level}`,
    { key: problem.key },
    glyph(problem.level),
    h('div', null, h('a', { href: problem.href }, h('bdi', null, problem.title)), h('p', null, problem.detail)),
    h('div.remedies', null, problem.remedies?.map(remedyView)),
  );

const numbers = computed((tables) => {
  const nodes = { ok: 0, off: 0, busy: 0, warn: 0, bad: 0 };
  let cpu = 0;
  let memory = 0;
  for (const node of tables.node.values()) {
    nodes[/** @type {keyof typeof nodes} */ (nodeHealth(node).level)] += 1;
    if (takesTasks(node)) {
      cpu += node.cpu;
      memory += node.memory;
    }
  }
  const services = { ok: 0, busy: 0, bad: 0, off: 0 };
  for (const service of tables.service.values())
    services[/** @type {keyof typeof services} */ (serviceHealth(service).level)] += 1;
  const tasks = { running: 0, starting: 0, waiting: 0 };
  let cpuUsed = 0;
  let memoryUsed = 0;
  for (const task of tables.task.values()) {
    if (task.state > RUNNING) continue;
    if (task.node) {
      cpuUsed += task.cpu;
      memoryUsed += task.memory;
    }
    if (!isCurrent(task)) continue;
    if (task.state === RUNNING) tasks.running += 1;
    else if (task.state < ASSIGNED) tasks.waiting += 1;
    else tasks.starting += 1;
  }
  return { nodes, services, tasks, cpu, memory, cpuUsed, memoryUsed };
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

function tiles() {
  const { nodes, services, tasks, cpu, memory, cpuUsed, memoryUsed } = numbers();
  const { managers, reachable, margin } = quorum();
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
      `${reachable} of ${managers.length}`,
      margin > 0 ? `can lose ${margin}` : margin < 0 ? 'no majority' : 'can lose none',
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
    tile(
      'CPU reserved',
      path('nodes', '', { sort: '-Reserved' }),
      cpu ? `${Math.round((100 * cpuUsed) / cpu)} %` : '–',
      usage(cpuUsed, cpu, cpus),
    ),
    tile(
      'Memory reserved',
      path('nodes', '', { sort: '-Reserved' }),
      memory ? `${Math.round((100 * memoryUsed) / memory)} %` : '–',
      usage(memoryUsed, memory, bytes),
    ),
  );
}

function failures() {
  const found = [...failuresByService()].sort(([, a], [, b]) => b.last.at - a.last.at);
  if (!found.length) return nothing('No task has failed.');
  return h(
    'ul.lines',
    null,
    found.slice(0, FAILURES_SHOWN).map(([id, { count, last }]) => {
      const service = swarm.tables.service.get(id);
      return h(
        'li',
        { key: id },
        h(
          'div',
          null,
          service ? h('a', { href: path('services', id) }, service.name) : 'A removed service',
          ` ${plural(count, 'failure')}`,
          h('p', null, last.error),
        ),
        when(last.at),
      );
    }),
  );
}

export function overviewPage() {
  const all = problems();
  const now = all.filter((problem) => problem.level !== 'hint');
  const hints = all.filter((problem) => problem.level === 'hint');
  const bad = now.filter((problem) => problem.level === 'bad').length;
  const name = leader()?.name;
  const isUsed = swarm.tables.service.size > 0;
  const running = numbers().services.busy ? 'No problems' : 'Everything runs';
  const checked = isUsed ? (now.length ? plural(now.length, 'warning') : running) : 'No services yet';
  const calm = swarm.tables.finding.has('all') ? checked : 'Not checked yet';
  const title = bad ? `${plural(bad, 'problem')} now` : outage() ? 'Last known state' : calm;
  return [
    heading(
      title,
      h('span.count', null, name ? `led by ${name}` : 'no leader'),
      !isUsed && [...deployActions(), ...generalActions().slice(0, 1)].map((action) => actionButton(action)),
    ),
    problemList(now),
    tiles(),
    h(
      'div.columns',
      null,
      section(
        'Last hours',
        rangeChoice(),
        plot('Tasks', [
          { name: 'running', level: 'ok', value: (sample) => sample.running },
          { name: 'starting', level: 'busy', value: (sample) => sample.starting },
          { name: 'waiting', level: 'warn', value: (sample) => sample.waiting },
        ]),
        plot('Restarts', [{ name: 'restarts', level: 'bad', isCount: true, value: (sample) => sample.restarts }]),
        plot('Writes per second', [{ name: 'writes', level: 'plain', value: (sample) => sample.writes }]),
        plot('Elections', [{ name: 'elections', level: 'warn', isCount: true, value: (sample) => sample.elections }]),
        h(
          'a',
          { href: path('events', '', chosen('range') ? { range: chosen('range') } : {}) },
          'Events in this period',
        ),
      ),
      h(
        'div',
        null,
        section(
          'Failed in the last hour',
          h('a', { href: path('events', '', { kind: 'task' }) }, 'All events'),
          failures(),
        ),
        hints.length > 0 &&
          section('Recommendations', null, h('ul.problems.hints', null, hints.slice(0, HINTS_MAX).map(problemLine))),
      ),
    ),
  ];
}
