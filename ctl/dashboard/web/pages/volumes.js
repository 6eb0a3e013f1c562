// The local volumes of all nodes, and the cluster volumes.

/** @import {ClusterVolume, Volume} from '../types.js' */

import { keptDataActions } from '../actions/backups.js';
import { volumeActions } from '../actions/volumes.js';
import { ask, jsonLines } from '../command.js';
import { rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { now } from '../live.js';
import { filterField, heading, matcher, section, status, when, whole } from '../parts.js';
import { chosen } from '../route.js';
import { swarm } from '../swarm.js';
import { count, table } from '../table.js';
import { bytes } from '../words.js';

/** @type {import('../table.js').Column<{size: number | null}>} */
export const SIZE_COLUMN = {
  name: 'Size',
  width: '9%',
  cell: ({ size }) => (size === null ? '' : bytes(size)),
  sort: ({ size }) => size ?? 0,
};

/** @type {import('../table.js').Column<Volume>[]} */
const COLUMNS = [
  { name: 'Name', width: '16%', cell: (volume) => volume.name, sort: (volume) => volume.name },
  { name: 'Node', width: '10%', cell: (volume) => h('bdi', null, volume.node), sort: (volume) => volume.node },
  SIZE_COLUMN,
  { name: 'Pinned', width: '64px', cell: (volume) => (volume.is_pinned ? 'yes' : 'no') },
  { name: 'Used by', isMinor: true, width: '12%', cell: (volume) => volume.services.join(', ') },
  {
    name: 'Last backup',
    isMinor: true,
    width: '120px',
    cell: (volume) => (volume.last_backup === 0 ? 'never' : when(volume.last_backup ?? 0)),
    sort: (volume) => volume.last_backup ?? 0,
  },
  { name: 'Status', cell: (volume) => volume.status },
  { name: 'Actions', width: '216px', cell: (volume) => rowActions(volumeActions(volume)) },
];

/** @type {import('../table.js').Column<ClusterVolume>[]} */
const CLUSTER_COLUMNS = [
  { name: 'Name', width: '16%', cell: (volume) => volume.name, sort: (volume) => volume.name },
  { name: 'Driver', isMinor: true, width: '16%', cell: (volume) => volume.driver },
  SIZE_COLUMN,
  { name: 'Nodes', width: '14%', cell: (volume) => volume.nodes.join(', ') },
  { name: 'Used by', isMinor: true, width: '14%', cell: (volume) => volume.services.join(', ') },
  { name: 'Status', cell: (row) => (row.problem ? status('bad', whole(row.problem)) : row.status) },
];

/** @param {ClusterVolume[]} rows */
export const clusterVolumeTable = (rows) => table('Cluster volumes', CLUSTER_COLUMNS, rows);

const KEPT_REFRESH_INTERVAL = 10_000;

/** The fields of `skep volume ls --kept`. @type {import('../table.js').Column<Record<string, string>>[]} */
const KEPT_COLUMNS = [
  ...['Name', 'Node', 'Size', 'Kept', 'Expires', 'ID'].map((name) => ({
    name,
    cell: (/** @type {Record<string, string>} */ row) => whole(row[name]),
  })),
  { name: 'Actions', width: '100px', cell: (row) => rowActions(keptDataActions(row)) },
];

/** The former data of replaced and removed volumes. @param {(text: string) => boolean} matches */
function keptData(matches) {
  const words = ['volume', 'ls', '--kept', '--format=json'];
  /** @type {Record<string, string>[]} */
  const all = ask(words, Math.floor(now() / KEPT_REFRESH_INTERVAL), jsonLines).value ?? [];
  const rows = all.filter((row) => matches(`${row.Name} ${row.Node}`)).map((row) => ({ ...row, id: row.ID }));
  const hint = 'of volumes that were replaced or removed';
  return rows.length > 0 && section('Kept data', hint, table('Kept data', KEPT_COLUMNS, rows));
}

export function volumesPage() {
  const matches = matcher(chosen('q'));
  const known = swarm.tables.volume.get('all');
  const all = known ?? [];
  const rows = all.filter((volume) => matches(`${volume.name} ${volume.node} ${volume.services.join(' ')}`));
  const cluster = (swarm.tables.clustervolume.get('all') ?? []).filter((volume) =>
    matches([volume.name, ...volume.nodes, ...volume.services].join(' ')),
  );
  const none = all.length ? 'No volume matches the filter.' : 'No node is known to have a named volume.';
  return [
    heading('Volumes', count(rows.length, all.length, 'volumes')),
    h('div.filters', null, filterField('Name, node or service')),
    table('Volumes', COLUMNS, rows, known ? none : 'The leader has not listed the volumes yet.'),
    cluster.length > 0 && section('Cluster volumes', null, clusterVolumeTable(cluster)),
    keptData(matches),
  ];
}
