// One task.

import { h } from '../dom.js';
import { isCurrent } from '../health.js';
import { facts, heading, linkTo, nothing, when } from '../parts.js';
import { path } from '../route.js';
import { may } from '../session.js';
import { swarm, tasksOfService } from '../swarm.js';
import { section } from '../parts.js';
import { table } from '../table.js';
import { terminalButton } from '../terminal.js';
import { RUNNING, resources } from '../words.js';
import { explanation } from './explanation.js';
import { TASK_COLUMNS, nameOf, taskState } from './tasks.js';

/** @param {string} id */
export function taskPage(id) {
  const task = swarm.tables.task.get(id);
  if (!task) return nothing('This task does not exist any more. ', h('a', { href: path('tasks') }, 'All tasks'));
  const others = tasksOfService(task.service).filter(
    (other) => other.id !== id && (task.slot ? other.slot === task.slot : other.node === task.node),
  );
  return [
    heading(
      nameOf(task),
      taskState(task),
      may('logs', swarm.tables.service.get(task.service)?.stack) &&
        h('a.button', { href: path('logs', '', { task: id }) }, 'Logs'),
      terminalButton([task]),
    ),
    task.message && h('p.lead', null, task.message),
    isCurrent(task) && task.state !== RUNNING && explanation(id, `${task.state} ${task.message}`),
    facts([
      ['Service', linkTo('service', task.service)],
      ['Node', linkTo('node', task.node)],
      ['Image', task.image],
      ['In this state since', when(task.at)],
      ['Reserves', resources(task.cpu, task.memory)],
      ['ID', h('code', null, id)],
    ]),
    section(
      'Task history',
      null,
      table(
        'Other tasks of its slot',
        TASK_COLUMNS,
        others.sort((a, b) => b.at - a.at),
        'There are no other tasks in this slot.',
      ),
    ),
  ];
}
