// The host names of services, with their certificates.

/** @import {Certificate} from '../types.js' */
import { certificateActions } from '../actions/resources.js';
import { rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { filterField, heading, matcher } from '../parts.js';
import { chosen } from '../route.js';
import { swarm } from '../swarm.js';
import { count, table } from '../table.js';

/** @type {import('../table.js').Column<Certificate>[]} */
const COLUMNS = [
  { name: 'Name', rank: 1, width: '22%', cell: ({ id }) => id, sort: ({ id }) => id },
  { name: 'Service', rank: 2, width: '14%', cell: ({ service }) => service, sort: ({ service }) => service },
  { name: 'Source', rank: 3, width: '9%', cell: ({ source }) => source },
  { name: 'Status', rank: 1, width: '9%', cell: ({ status }) => status, sort: ({ status }) => status },
  {
    name: 'Expires',
    rank: 1,
    width: '11%',
    cell: ({ expires }) => (expires ? new Date(expires).toISOString().slice(0, 10) : ''),
    sort: ({ expires }) => expires,
  },
  { name: 'Problem', rank: 2, cell: ({ problem }) => problem },
  { name: 'Actions', rank: 2, width: '100px', cell: (row) => rowActions(certificateActions(row)) },
];

export function certificatesPage() {
  const matches = matcher(chosen('q'));
  const known = swarm.tables.certificate.get('all');
  const all = known ?? [];
  const rows = all.filter(({ id, service, status }) => matches(`${id} ${service} ${status}`));
  const none = all.length ? 'No certificate matches the filter.' : 'No service has the label skep.https.';
  return [
    heading('Certificates', count(rows.length, all.length, 'certificates')),
    h('div.filters', null, filterField('Name, service or status')),
    table('Certificates', COLUMNS, rows, known ? none : 'The leader has not listed the certificates yet.'),
  ];
}
