// All tasks, those that should run first.

/** @import {Task} from '../types.js' */
/** @import {Column} from '../table.js' */

import { h } from '../dom.js';
import { isCurrent } from '../health.js';
import { choice, filterField, heading, imageName, linkTo, matcher, status, when } from '../parts.js';
import { chosen, path } from '../route.js';
import { computed, swarm } from '../swarm.js';
import { byName, count, table } from '../table.js';
import { ASSIGNED, COMPLETE, FAILED, REJECTED, RUNNING, stateOf, taskName } from '../words.js';
import { usageColumns } from './usage.js';

/** The usage of more tasks than this is shown only for one service or node. */
const MEASURED_MAX = 5_000;

/** @param {Task} task */
export const nameOf = (task) =>
  taskName(
    swarm.tables.service.get(task.service)?.name ?? (task.service.slice(0, 12) || 'container'),
    task,
    swarm.tables.node.get(task.node)?.name ?? '',
  );

/** @param {Task} task */
export function levelOf(task) {
  if (task.state === FAILED || task.state === REJECTED) return 'bad';
  if (task.state > RUNNING) return 'off';
  if (task.desired > COMPLETE) return 'off';
  if (task.state === RUNNING) return 'ok';
  return task.state < ASSIGNED ? 'warn' : 'busy';
}

/** @param {Task} task */
export const taskState = (task) =>
  status(levelOf(task), task.desired > COMPLETE && task.state <= RUNNING ? 'stopping' : stateOf(task));

/** Places in the order of names: comparing numbers is quick, and there can be tens of thousands of tasks. */
const ranks = computed((tables) => {
  const order = [...tables.service.values()]
    .sort(byName)
    .concat(/** @type {any[]} */ ([...tables.node.values()].sort(byName)));
  return new Map(order.map((object, index) => [object.id, index]));
});
/** @param {string} id */
const rankOf = (id) => ranks().get(id) ?? -1;
/** @param {Task} task */
const nameRank = (task) => rankOf(task.service) * 1e7 + (task.slot || rankOf(task.node));

/** @type {Column<Task>[]} */
export const TASK_COLUMNS = [
  {
    name: 'Name',
    width: '16%',
    cell: (task) => h('a', { href: path('tasks', task.id) }, h('bdi', null, nameOf(task))),
    sort: nameRank,
  },
  { name: 'State', width: '110px', cell: taskState, sort: (task) => task.state },
  { name: 'Since', width: '120px', cell: (task) => when(task.at), sort: (task) => -task.at },
  { name: 'Node', width: '11%', cell: (task) => linkTo('node', task.node), sort: (task) => rankOf(task.node) },
  { name: 'Image', isMinor: true, width: '14%', cell: (task) => imageName(task.image), sort: (task) => task.image },
  { name: 'Message', cell: (task) => h('bdi.clamped', { title: task.message }, task.message) },
];

/** With usage. @param {...string} subject as for `usageColumns` */
export const taskColumns = (...subject) => TASK_COLUMNS.toSpliced(4, 0, ...usageColumns('task', ...subject));

/** Those that should run first, then by name, the newest first. @param {Task[]} tasks */
export function inOrder(tasks) {
  const keyed = tasks.map((task) => ({ task, rank: nameRank(task) + (isCurrent(task) ? 0 : 1e14) }));
  keyed.sort((a, b) => a.rank - b.rank || b.task.at - a.task.at);
  return keyed.map(({ task }) => task);
}

/** @type {Record<string, (task: Task) => boolean>} */
const SHOWN = {
  current: isCurrent,
  moving: (task) => isCurrent(task) && task.state < RUNNING,
  failed: (task) => task.state === FAILED || task.state === REJECTED,
  all: () => true,
};

/** @param {Task} task */
const text = (task) =>
  `${nameOf(task)} ${task.id} ${stateOf(task)} ${task.image} ${swarm.tables.node.get(task.node)?.name} ${task.message}`;

const found = computed((tables) => {
  const matches = matcher(chosen('q'));
  const all = [...tables.task.values()].filter(SHOWN[chosen('show')] ?? SHOWN.current);
  const rows = chosen('q') ? all.filter((task) => matches(text(task))) : all;
  return { all: all.length, rows: chosen('sort') ? rows : inOrder(rows) };
});

export function tasksPage() {
  const { all, rows } = found();
  return [
    heading('Tasks', count(rows.length, all, 'tasks')),
    h(
      'div.filters',
      null,
      filterField('Service, node, image, state or message'),
      choice('show', 'Tasks', [
        ['current', 'Current'],
        ['moving', 'Not running yet'],
        ['failed', 'Failed'],
        ['all', 'With history'],
      ]),
    ),
    table(
      'Tasks',
      swarm.tables.task.size > MEASURED_MAX ? TASK_COLUMNS : taskColumns(),
      rows,
      'No task matches the filter.',
    ),
  ];
}
