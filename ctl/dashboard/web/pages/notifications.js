// The receivers of notifications. Only administrators may list them, and nobody gets their URLs.

import { newReceiverActions, receiverActions } from '../actions/notifications.js';
import { ask, jsonLines } from '../command.js';
import { actionButton, rowActions } from '../dialog.js';
import { now } from '../live.js';
import { heading, nothing, status, whole } from '../parts.js';
import { problemList } from '../problem-list.js';
import { count, table } from '../table.js';
import { number } from '../words.js';

/**
 * As `skep notify ls` prints it.
 * @typedef {{id: string, Name: string, Type: string, Host: string, ProblemsOnly: boolean, LastDelivery: string,
 *   Queued: number, Error: string}} Receiver
 */

const REFRESH_INTERVAL = 3_000;

/** @param {Receiver} receiver */
function state({ Error: error, Queued: queued }) {
  if (error) return status('bad', 'fails');
  return queued ? status('busy', `${number(queued)} waiting`) : status('ok', 'ready');
}

/** @type {import('../table.js').Column<Receiver>[]} */
const COLUMNS = [
  { name: 'Name', cell: (row) => whole(row.Name) },
  { name: 'State', cell: state },
  { name: 'Type', cell: (row) => row.Type },
  { name: 'Host', width: '22%', cell: (row) => whole(row.Host) },
  { name: 'Sends', isMinor: true, cell: (row) => (row.ProblemsOnly ? 'problems' : 'everything') },
  { name: 'Last delivery', isMinor: true, width: '18%', cell: (row) => row.LastDelivery.toLowerCase() },
  { name: 'Actions', width: '150px', cell: (row) => rowActions(receiverActions(row.Name)) },
];

/** @param {Receiver} receiver @returns {import('../problems.js').Problem} */
const failure = ({ Name: name, Error: error }) => ({
  key: name,
  level: 'bad',
  title: `${name}: messages are not delivered`,
  advice: 'If its URL has changed, remove the receiver and add it again.',
  details: [error],
  href: location.pathname,
});

export function notificationsPage() {
  const { value, error } = ask(['notify', 'ls', '--format=json'], Math.floor(now() / REFRESH_INTERVAL), jsonLines);
  /** @type {Receiver[]} */
  const rows = (value ?? []).map((/** @type {Receiver} */ row) => ({ ...row, id: row.Name }));
  const none = 'Nobody is told when something fails. Add a chat room, a phone or a mailbox.';
  return [
    heading(
      'Notifications',
      value && count(rows.length, rows.length, 'receivers'),
      newReceiverActions().map((action) => actionButton(action)),
    ),
    problemList(rows.filter((row) => row.Error).map(failure)),
    error ? nothing(error) : value && table('Receivers', COLUMNS, rows, none),
  ];
}
