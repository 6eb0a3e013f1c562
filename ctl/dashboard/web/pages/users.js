// The users of the swarm, with their roles and credentials.

/** @import {Column} from '../table.js' */

import { option } from '../actions/action.js';
import { newUserActions, revokeActions, userActions } from '../actions/users.js';
import { ask, jsonLines } from '../command.js';
import { actionButton, rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { now } from '../live.js';
import { filterField, heading, matcher, nothing, section } from '../parts.js';
import { chosen, path } from '../route.js';
import { count, table } from '../table.js';

/** As `skep user` prints it. @typedef {Record<string, any>} Row */

const REFRESH_INTERVAL = 3_000;
const version = () => Math.floor(now() / REFRESH_INTERVAL);

/** @param {Row[]} rows @returns {Row[]} */
const numbered = (rows) => rows.map((row, index) => ({ ...row, id: String(index) }));

/** @type {Column<Row>[]} */
const COLUMNS = [
  {
    name: 'Name',
    width: '28%',
    cell: (user) => h('a', { href: path('users', user.Name) }, h('bdi', null, user.Name)),
  },
  { name: 'Kind', width: '12%', cell: (user) => user.Kind },
  { name: 'Roles', cell: (user) => user.Grants },
  { name: 'Credentials', width: '12%', isNumber: true, cell: (user) => user.Credentials },
];

export function usersPage() {
  const { value, error } = ask(['user', 'ls', '--format=json'], version(), jsonLines);
  const [all, matches] = [numbered(value ?? []), matcher(chosen('q'))];
  const rows = all.filter((user) => matches(`${user.Name} ${user.Grants}`));
  return [
    heading(
      'Users',
      count(rows.length, all.length, 'users'),
      newUserActions().map((action) => actionButton(action)),
    ),
    h('div.filters', null, filterField('Name, role or stack')),
    error && nothing(error),
    value && table('Users', COLUMNS, rows, 'No users.'),
  ];
}

/** @param {string} name */
export function userPage(name) {
  const { value, error } = ask(['user', 'inspect', '--format=json', name], version());
  if (!value || error) return [heading(name, null), nothing(error)];
  /** @type {Column<Row>[]} */
  const roles = [
    { name: 'Role', cell: (grant) => grant.Role },
    { name: 'Stack', cell: (grant) => grant.Stack || 'all' },
    {
      name: 'Actions',
      width: '100px',
      cell: (grant) =>
        rowActions(revokeActions(name, `the role ${grant.Role}`, [grant.Role, ...option('stack', grant.Stack)])),
    },
  ];
  /** @type {Column<Row>[]} */
  const credentials = [
    { name: 'Credential', cell: (row) => `${row.Kind} ${row.ID}` },
    { name: 'Description', cell: (row) => row.Description },
    { name: 'Expires', cell: (row) => (row.Expired ? 'expired' : row.ExpiresAt?.slice(0, 10)) },
    {
      name: 'Actions',
      width: '100px',
      cell: (row) => rowActions(revokeActions(name, `${row.Kind} ${row.ID}`, option('credential', row.ID))),
    },
  ];
  return [
    heading(
      name,
      null,
      userActions(name, value.Kind === 'local').map((action) => actionButton(action)),
    ),
    section('Roles', null, table('Roles', roles, numbered(value.Grants), 'None.')),
    section('Credentials', null, table('Credentials', credentials, numbered(value.Credentials), 'None.')),
  ];
}
