// The newest records of the audit log.

import { ask, jsonLines } from '../command.js';
import { h } from '../dom.js';
import { now } from '../live.js';
import { choice, filterField, heading, matcher, nothing, status, whole } from '../parts.js';
import { chosen } from '../route.js';
import { count, table } from '../table.js';
import { time } from '../words.js';

/** A record as `skep audit` prints it. @typedef {{id: string} & Record<string, string>} Row */

const REFRESH_INTERVAL = 5_000;
const RECORDS_MAX = 1_000;

/** @type {Record<string, string>} */
const LEVELS = { ok: 'ok', refused: 'bad' };

/** @type {import('../table.js').Column<Row>[]} */
const COLUMNS = [
  { name: 'Time', width: '186px', cell: (row) => time(Date.parse(row.Time)) },
  { name: 'User', width: '10%', cell: (row) => whole(row.User) },
  { name: 'From', isMinor: true, width: '17%', cell: (row) => whole(row.Source) },
  { name: 'Action', width: '15%', cell: (row) => whole(row.Action) },
  { name: 'Object', cell: (row) => whole(row.Object) },
  { name: 'Result', width: '96px', cell: (row) => status(LEVELS[row.Result] ?? 'warn', row.Result) },
  { name: 'Reason', isMinor: true, cell: (row) => whole(row.Reason) },
];

export function auditPage() {
  const words = ['audit', '--format=json', `--limit=${RECORDS_MAX}`, ...(chosen('result') ? ['--refused'] : [])];
  const { value, error, warnings } = ask(words, Math.floor(now() / REFRESH_INTERVAL), jsonLines);
  /** @type {Row[]} */
  const all = (value ?? []).map((/** @type {Row} */ row, /** @type {number} */ at) => ({ ...row, id: String(at) }));
  const matches = matcher(chosen('q'));
  const rows = all.filter((row) => matches(Object.values(row).join(' '))).reverse();
  return [
    heading('Audit log', count(rows.length, all.length, 'newest records')),
    h(
      'div.filters',
      null,
      filterField('User, action or object'),
      choice('result', 'Result', [
        ['', 'All'],
        ['refused', 'Refused'],
      ]),
    ),
    (error || warnings) && nothing(error || warnings),
    value && table('Audit log', COLUMNS, rows, 'No records.'),
  ];
}
