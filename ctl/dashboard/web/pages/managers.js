// The raft group, as the manager of this dashboard sees it.

/** @import {Member} from '../types.js' */

import { nodeActions } from '../actions/nodes.js';
import { rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { leader, quorum } from '../health.js';
import { facts, heading, linkTo, nothing, section, status } from '../parts.js';
import { plot } from '../plot.js';
import { rangeChoice } from '../range.js';
import { swarm } from '../swarm.js';
import { byName, table } from '../table.js';
import { bytes, number, plural, time } from '../words.js';

/** @param {Member} member @param {string} leading */
const state = (member, leading) => {
  if (member.node === leading) return status('ok', 'leader');
  if (member.learner) return status('busy', 'catching up, does not vote yet');
  return member.reachable ? status('ok', 'follower') : status('bad', member.error || 'not reachable');
};

export function managersPage() {
  const raft = swarm.tables.raft.get('status');
  if (!raft) return [heading('Managers', null), nothing('The raft status is not available.')];
  const { managers, margin, needed } = quorum();
  const cluster = [...swarm.tables.cluster.values()][0];
  const own = swarm.tables.daemon.get('status')?.node ?? '';
  const rows = raft.members.map((member) => ({ ...member, id: member.raft })).sort(byName);
  /** @type {import('../table.js').Column<Member & {id: string}>[]} */
  const columns = [
    {
      name: 'Name',
      width: '18%',
      cell: (member) => [linkTo('node', member.node), member.node === own && h('small', null, ' this one')],
    },
    { name: 'State', width: '18%', cell: (member) => state(member, raft.leader) },
    {
      name: 'Behind by',
      width: '12%',
      isNumber: true,
      cell: (member) => (raft.leads ? plural(member.lag, 'entry', 'entries') : 'known to the leader'),
    },
    { name: 'Address', isMinor: true, width: '20%', cell: (member) => member.address },
    {
      name: 'Actions',
      width: '32%',
      cell: (member) => {
        const node = swarm.tables.node.get(member.node);
        return (
          node && rowActions(nodeActions(node).filter((action) => ['Make leader', 'Demote'].includes(action.name)))
        );
      },
    },
  ];
  return [
    heading(
      'Managers',
      raft.leader
        ? status(margin > 0 ? 'ok' : 'warn', margin > 0 ? `can lose ${margin}` : 'can lose none')
        : status('bad', 'no leader'),
    ),
    table('Managers', columns, rows),
    facts([
      ['Leader', leader()?.name ?? 'none'],
      ['Quorum', `${needed} of ${managers.length}`],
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
