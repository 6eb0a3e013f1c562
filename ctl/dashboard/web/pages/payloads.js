// Secrets and configs, and who uses them.

/** @import {Named} from '../types.js' */

import { newPayloadActions, payloadActions, usersOf } from '../actions/resources.js';
import { actionButton, rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { choice, filterField, heading, labelList, labelText, matcher, when } from '../parts.js';
import { chosen } from '../route.js';
import { swarm } from '../swarm.js';
import { byName, count, table } from '../table.js';
import { capitalized } from '../words.js';
import { users } from './networks.js';

/** Without the configs in which Skep keeps the history of stacks. @param {'secret' | 'config'} kind */
export const ownPayloads = (kind) =>
  [...swarm.tables[kind].values()].filter(({ labels }) => !labels['skep.stack.deployment']);

/** @param {'secret' | 'config'} kind */
function payloadsPage(kind) {
  /** @type {import('../table.js').Column<Named>[]} */
  const columns = [
    {
      name: 'Name',
      width: '26%',
      cell: (object) => h('bdi', null, object.name),
      sort: (object) => object.name,
    },
    {
      name: 'Used by',
      width: '30%',
      cell: (object) => users(kind, object.id),
      sort: (object) => usersOf(kind, object.id).length,
    },
    {
      name: 'Created',
      width: '120px',
      cell: (object) => when(object.created),
      sort: (object) => -object.created,
    },
    { name: 'Labels', isMinor: true, width: '24%', cell: (object) => labelList(object.labels) },
    { name: 'Actions', width: '150px', cell: (object) => rowActions(payloadActions(kind, object)) },
  ];
  const matches = matcher(chosen('q'));
  const all = ownPayloads(kind).sort(byName);
  const isShown = (/** @type {Named} */ object) => chosen('show') !== 'unused' || !usersOf(kind, object.id).length;
  const rows = all.filter(
    (object) => isShown(object) && matches(`${object.name} ${object.id} ${object.stack} ${labelText(object.labels)}`),
  );
  return [
    heading(
      `${capitalized(kind)}s`,
      count(rows.length, all.length, `${kind}s`),
      newPayloadActions(kind).map((action) => actionButton(action)),
    ),
    h(
      'div.filters',
      null,
      filterField('Name, stack or label=value'),
      choice('show', 'Use', [
        ['all', 'All'],
        ['unused', 'Unused'],
      ]),
    ),
    table(`${capitalized(kind)}s`, columns, rows, all.length ? `No ${kind} matches the filter.` : `No ${kind}s.`),
  ];
}

export const secretsPage = () => payloadsPage('secret');
export const configsPage = () => payloadsPage('config');
