// One node, with its tasks.

import { nodeActions } from '../actions/nodes.js';
import { actionButton } from '../dialog.js';
import { h } from '../dom.js';
import { nodeHealth, reservedOn } from '../health.js';
import { facts, heading, labelList, nothing, section, status, usage, when } from '../parts.js';
import { problemList } from '../problem-list.js';
import { problemsOfNode } from '../problems.js';
import { path } from '../route.js';
import { may } from '../session.js';
import { find, swarm, tasksOnNode } from '../swarm.js';
import { count, table } from '../table.js';
import { RUNNING, bytes, cpus, time } from '../words.js';
import { joiningSection } from './joining.js';
import { roleOf } from './nodes.js';
import { inOrder, taskColumns } from './tasks.js';
import { usagePlots } from './usage.js';

/** @param {string} given The ID or name of the node, or the ID of its paired daemon. */
export function nodePage(given) {
  const node = find(swarm.tables.node, given) ?? [...swarm.tables.node.values()].find(({ daemon }) => daemon === given);
  if (!node) return nothing('This node is not in the swarm (any more). ', h('a', { href: path('nodes') }, 'All nodes'));
  const { id } = node;
  const used = reservedOn(id);
  const tasks = inOrder(tasksOnNode(id));
  const { level, text } = nodeHealth(node);
  return [
    heading(node.name || id, status(level, text), ...nodeActions(node).map((action) => actionButton(action))),
    node.message && h('p.lead', null, node.message),
    problemList(problemsOfNode(id)),
    joiningSection(id),
    facts([
      ['Role', roleOf(node)],
      ['Machine', node.is_simulated ? 'simulated by skepd dev' : ''],
      ['Availability', node.availability],
      ['CPU reserved', usage(used.cpu, node.cpu, cpus)],
      ['Memory reserved', usage(used.memory, node.memory, bytes)],
      ['Address', node.manager?.address || node.address],
      ['Version', node.engine],
      ['Platform', node.platform],
      ['Certificate until', time(node.certificate_until)],
      ['Joined', when(node.created)],
      ['ID', h('code', null, id)],
      ['Labels', labelList(node.labels)],
      ['Engine labels', labelList(node.engine_labels)],
    ]),
    may('view') && usagePlots(`--node=${id}`),
    section(
      'Tasks',
      count(tasks.filter((task) => task.state <= RUNNING).length, tasks.length, 'tasks'),
      table(
        'Tasks',
        taskColumns(`--node=${id}`).filter((column) => column.name !== 'Node'),
        tasks,
        'It has no tasks.',
      ),
    ),
  ];
}
