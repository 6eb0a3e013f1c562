// All nodes.

/** @import {SwarmNode} from '../types.js' */
/** @import {Column} from '../table.js' */

import { addMachineActions } from '../actions/nodes.js';
import { actionButton } from '../dialog.js';
import { h } from '../dom.js';
import { nodeHealth, reservedOn } from '../health.js';
import { choice, filterField, heading, labelText, matcher, status } from '../parts.js';
import { chosen, path } from '../route.js';
import { may } from '../session.js';
import { computed, swarm } from '../swarm.js';
import { byName, count, table } from '../table.js';
import { bytes, cpus } from '../words.js';
import { joiningSection } from './joining.js';
import { usageColumns } from './usage.js';

const LEVELS = ['bad', 'warn', 'busy', 'ok', 'off'];

/** Its role, and what it is to become. @param {SwarmNode} node */
export function roleOf(node) {
  if (node.manager?.leader) return 'leader';
  const isKnown = swarm.tables.manager.size > 0;
  if (!isKnown || Boolean(node.manager?.votes) === (node.role === 'manager')) return node.role;
  return node.role === 'manager' ? 'becoming a manager' : 'manager, being demoted';
}

const reserved = computed((tables) => new Map([...tables.node.keys()].map((id) => [id, reservedOn(id)])));
/** @param {SwarmNode} node */
const used = (node) => reserved().get(node.id) ?? reservedOn(node.id);

/** @type {Column<SwarmNode>[]} */
const COLUMNS = [
  {
    name: 'Name',
    width: '15%',
    cell: (node) => h('a', { href: path('nodes', node.id) }, h('bdi', null, node.name || node.id)),
    sort: (node) => node.name,
  },
  {
    name: 'State',
    width: '12%',
    cell: (node) => status(nodeHealth(node).level, nodeHealth(node).text),
    sort: (node) => LEVELS.indexOf(nodeHealth(node).level),
  },
  { name: 'Role', width: '10%', cell: roleOf, sort: roleOf },
  {
    name: 'Tasks',
    width: '7%',
    isNumber: true,
    cell: (node) => used(node).running,
    sort: (node) => used(node).running,
  },
  {
    name: 'Reserved',
    isMinor: true,
    cell: (node) =>
      `${cpus(used(node).cpu)} of ${cpus(node.cpu)} CPUs, ${bytes(used(node).memory)} of ${bytes(node.memory)}`,
    sort: (node) => Math.max(used(node).cpu / (node.cpu || 1), used(node).memory / (node.memory || 1)),
  },
  { name: 'Version', isMinor: true, width: '11%', cell: (node) => node.engine, sort: (node) => node.engine },
];

/** @type {Record<string, (node: SwarmNode) => boolean>} */
const SHOWN = {
  all: () => true,
  problems: (node) => ['bad', 'warn', 'busy'].includes(nodeHealth(node).level),
  managers: (node) => Boolean(node.manager) || node.role === 'manager',
  off: (node) => node.availability !== 'active',
};

/** @param {SwarmNode} node */
export const nodeText = (node) =>
  `${node.name} ${node.id} ${node.state} ${node.availability} ${node.role} ${node.address} ${node.engine} ${node.platform} ${labelText(node.labels)} ${labelText(node.engine_labels)}`;

const found = computed((tables) => {
  const matches = matcher(chosen('q'));
  const show = SHOWN[chosen('state')] ?? SHOWN.all;
  const rows = [...tables.node.values()].filter((node) => show(node) && matches(nodeText(node)));
  return rows.sort(
    (a, b) => Number(nodeHealth(b).level === 'bad') - Number(nodeHealth(a).level === 'bad') || byName(a, b),
  );
});

export const nodesPage = () => [
  heading(
    'Nodes',
    count(found().length, swarm.tables.node.size, 'nodes'),
    addMachineActions().map((action) => actionButton(action)),
  ),
  joiningSection(),
  h(
    'div.filters',
    null,
    filterField('Name, address, version or label=value'),
    choice('state', 'Nodes', [
      ['all', 'All'],
      ['problems', 'In trouble'],
      ['managers', 'Managers'],
      ['off', 'Drained or paused'],
    ]),
  ),
  table(
    'Nodes',
    may('view') ? COLUMNS.toSpliced(4, 0, ...usageColumns('node')) : COLUMNS,
    found(),
    'No node matches the filter.',
  ),
];
