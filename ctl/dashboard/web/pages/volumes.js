// The local volumes of all nodes.

/** @import {Volume} from '../types.js' */

import { volumeActions } from '../actions/volumes.js';
import { rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { filterField, heading, matcher, when } from '../parts.js';
import { chosen } from '../route.js';
import { swarm } from '../swarm.js';
import { count, table } from '../table.js';
import { bytes } from '../words.js';

/** @type {import('../table.js').Column<Volume>[]} */
const COLUMNS = [
  { name: 'Name', rank: 1, width: '16%', cell: (volume) => volume.name, sort: (volume) => volume.name },
  { name: 'Node', rank: 1, width: '10%', cell: (volume) => h('bdi', null, volume.node), sort: (volume) => volume.node },
  {
    name: 'Size',
    rank: 2,
    width: '9%',
    cell: ({ size }) => (size === null ? '' : bytes(size)),
    sort: ({ size }) => size ?? 0,
  },
  { name: 'Pinned', rank: 2, width: '64px', cell: (volume) => (volume.is_pinned ? 'yes' : 'no') },
  { name: 'Used by', rank: 3, width: '12%', cell: (volume) => volume.services.join(', ') },
  {
    name: 'Last backup',
    rank: 3,
    width: '120px',
    cell: (volume) => (volume.last_backup === 0 ? 'never' : when(volume.last_backup ?? 0)),
    sort: (volume) => volume.last_backup ?? 0,
  },
  { name: 'Status', rank: 2, cell: (volume) => volume.status },
  { name: 'Actions', rank: 1, width: '216px', cell: (volume) => rowActions(volumeActions(volume)) },
];

export function volumesPage() {
  const matches = matcher(chosen('q'));
  const known = swarm.tables.volume.get('all');
  const all = known ?? [];
  const rows = all.filter((volume) => matches(`${volume.name} ${volume.node} ${volume.services.join(' ')}`));
  const none = all.length ? 'No volume matches the filter.' : 'No node is known to have a named volume.';
  return [
    heading('Volumes', count(rows.length, all.length, 'volumes')),
    h('div.filters', null, filterField('Name, node or service')),
    table('Volumes', COLUMNS, rows, known ? none : 'The leader has not listed the volumes yet.'),
  ];
}
