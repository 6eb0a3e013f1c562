// The host names of services, with their certificates.

/** @import {Certificate} from '../types.js' */
import { certificateActions } from '../actions/resources.js';
import { rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { filterField, heading, matcher, status } from '../parts.js';
import { problemList } from '../problem-list.js';
import { problems } from '../problems.js';
import { chosen } from '../route.js';
import { swarm } from '../swarm.js';
import { count, table } from '../table.js';

/** @type {Record<string, string>} */
const LEVELS = { valid: 'ok', renewing: 'ok', pending: 'busy', expiring: 'warn', expired: 'bad', failed: 'bad' };

/** @param {Certificate} certificate */
export const certificateState = ({ status: word }) => status(LEVELS[word] ?? 'off', word);

/** @type {import('../table.js').Column<Certificate>[]} */
const COLUMNS = [
  { name: 'Name', cell: ({ id }) => id, sort: ({ id }) => id },
  { name: 'Status', width: '15%', cell: certificateState, sort: (row) => row.status },
  { name: 'Service', width: '20%', cell: ({ service }) => service, sort: ({ service }) => service },
  { name: 'Source', isMinor: true, width: '12%', cell: ({ source }) => source },
  {
    name: 'Expires',
    width: '15%',
    cell: ({ expires }) => (expires ? new Date(expires).toISOString().slice(0, 10) : ''),
    sort: ({ expires }) => expires,
  },
  { name: 'Actions', width: '100px', cell: (row) => rowActions(certificateActions(row)) },
];

export function certificatesPage() {
  const matches = matcher(chosen('q'));
  const known = swarm.tables.certificate.get('all');
  const all = known ?? [];
  const rows = all.filter((row) => matches(`${row.id} ${row.service} ${row.status}`));
  const none = all.length ? 'No certificate matches the filter.' : 'No service has the label skep.https.';
  return [
    heading('Certificates', count(rows.length, all.length, 'certificates')),
    problemList(problems().filter(({ kind }) => kind === 'https' || kind === 'site-certificate')),
    h('div.filters', null, filterField('Name, service or status')),
    table('Certificates', COLUMNS, rows, known ? none : 'The leader has not listed the certificates yet.'),
  ];
}
