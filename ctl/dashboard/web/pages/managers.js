// The raft group, as the manager of this dashboard sees it.

/** @import {Manager} from '../types.js' */

import { addMachineActions, nodeActions } from '../actions/nodes.js';
import { actionButton, rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { leader } from '../health.js';
import { facts, heading, linkTo, nothing, section, status } from '../parts.js';
import { plot } from '../plot.js';
import { rangeChoice } from '../range.js';
import { swarm } from '../swarm.js';
import { byName, table } from '../table.js';
import { bytes, number, plural, time } from '../words.js';
import { joiningSection } from './joining.js';

/** @param {Manager} manager */
function actions({ id }) {
  const node = swarm.tables.node.get(id);
  return node && rowActions(nodeActions(node).filter((action) => ['Make leader', 'Demote'].includes(action.name)));
}

/** @type {import('../table.js').Column<Manager>[]} */
const COLUMNS = [
  {
    name: 'Name',
    width: '18%',
    cell: ({ id }) => [
      linkTo('node', id),
      id === swarm.tables.daemon.get('status')?.node && h('small', null, ' this one'),
    ],
  },
  { name: 'State', width: '18%', cell: ({ level, text }) => status(level, text) },
  {
    name: 'Behind by',
    width: '12%',
    isNumber: true,
    cell: ({ lag }) => (lag === null ? 'known to the leader' : plural(lag, 'entry', 'entries')),
  },
  { name: 'Address', isMinor: true, width: '20%', cell: ({ address }) => address },
  { name: 'Actions', width: '32%', cell: actions },
];

export function managersPage() {
  const raft = swarm.tables.raft.get('status');
  if (!raft) return [heading('Managers', null), nothing('The raft status is not available.')];
  const quorum = swarm.tables.quorum.get('all');
  const cluster = [...swarm.tables.cluster.values()][0];
  return [
    heading(
      'Managers',
      quorum
        ? status(quorum.level, `${quorum.working} of ${quorum.voters}, ${quorum.text}`)
        : status('off', 'not checked yet'),
      addMachineActions().map((action) => actionButton(action)),
    ),
    joiningSection(),
    table('Managers', COLUMNS, [...swarm.tables.manager.values()].sort(byName)),
    facts([
      ['Leader', leader()?.name ?? 'none'],
      ['Quorum', quorum && `${quorum.needed} of ${quorum.voters}`],
      ['Term', number(raft.term)],
      ['Committed', `entry ${number(raft.committed)}`],
      ['To apply', plural(raft.committed - raft.applied, 'entry', 'entries')],
      ['Last snapshot', raft.snapshot ? `entry ${number(raft.snapshot)}, ${bytes(raft.snapshot_bytes)}` : 'none yet'],
      ['Log', bytes(raft.log_bytes)],
      ['Timing', raft.is_slow ? 'slow, for compatibility with stock managers' : 'fast'],
      [
        'Root certificate expires',
        cluster ? `${time(cluster.root_until)}${cluster.rotates_root ? ', being replaced' : ''}` : '',
      ],
      ['Keys on disk', cluster?.is_locked ? 'locked: managers need the unlock key to start' : 'not locked'],
      ['Address pools', cluster?.address_pools.join(', ') ?? ''],
    ]),
    section(
      'Last hours',
      rangeChoice(),
      plot('Writes per second', [{ name: 'writes', level: 'plain', value: (sample) => sample.writes }]),
      plot('Elections', [{ name: 'elections', level: 'warn', isCount: true, value: (sample) => sample.elections }]),
    ),
  ];
}
