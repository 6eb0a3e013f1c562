// The newest records of the audit log.

import { ask, jsonLines } from '../command.js';
import { h } from '../dom.js';
import { now } from '../live.js';
import { choice, filterField, heading, matcher, nothing, status } from '../parts.js';
import { chosen } from '../route.js';
import { count, table } from '../table.js';
import { time } from '../words.js';

/** A record as `skep audit` prints it. @typedef {{id: string} & Record<string, string>} Row */

const REFRESH_INTERVAL = 5_000;
const RECORDS_MAX = 1_000;

/** @type {Record<string, string>} */
const LEVELS = { ok: 'ok', refused: 'bad' };

/** @param {string} text */
const whole = (text) => h('bdi', { title: text }, text);

/** @type {import('../table.js').Column<Row>[]} */
const COLUMNS = [
  { name: 'Time', rank: 2, width: '200px', cell: (row) => time(Date.parse(row.Time)) },
  { name: 'User', rank: 1, width: '13%', cell: (row) => whole(row.User) },
  { name: 'From', rank: 3, width: '15%', cell: (row) => whole(row.Source) },
  { name: 'Action', rank: 1, width: '14%', cell: (row) => whole(row.Action) },
  { name: 'Object', rank: 1, width: '15%', cell: (row) => whole(row.Object) },
  { name: 'Result', rank: 1, width: '9%', cell: (row) => status(LEVELS[row.Result] ?? 'warn', row.Result) },
  { name: 'Reason', rank: 3, cell: (row) => whole(row.Reason) },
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
