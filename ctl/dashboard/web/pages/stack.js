// One application: what is wrong with it, its sites, services, data, deployments and logs.

/** @import {Problem} from '../problems.js' */
/** @import {Stack} from '../stacks.js' */
/** @import {Column} from '../table.js' */
/** @import {Deployment} from '../types.js' */

import { deploymentActions, runningDeploymentActions, stackActions } from '../actions/stacks.js';
import { ask, jsonLines } from '../command.js';
import { actionButton, actionsColumn, rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { causeOf, recentFailures } from '../failures.js';
import { now } from '../live.js';
import { heading, nothing, section, status, whole } from '../parts.js';
import { problemList, withoutLinksTo } from '../problem-list.js';
import { problemsOf } from '../problems.js';
import { path } from '../route.js';
import { may } from '../session.js';
import { isUnfinished, stackHealth, stacks } from '../stacks.js';
import { table } from '../table.js';
import { MINUTE, number, plural } from '../words.js';
import { dataSection } from './data.js';
import { lastLines, recentLogs } from './logs.js';
import { SERVICE_COLUMNS } from './services.js';
import { sitesSection } from './sites.js';
import { usageColumns } from './usage.js';
import { variablesSection } from './variables.js';

/**
 * As `skep stack history` prints it.
 * @typedef {{id: string, ID: number, CreatedAt: string, Status: string, Origin: string, Author: string, Error: string,
 *   Changes: string}} HistoryRow
 */

/** @type {Record<string, string>} */
const LEVELS = { complete: 'ok', failed: 'bad', queued: 'busy', started: 'busy' };

/** Root has no user, and the author of what was found is unknown. @param {HistoryRow} row */
const author = (row) => row.Author || (row.Origin === 'found' ? '' : 'root');

/** What was found was not deployed, so it has neither succeeded nor failed. @param {HistoryRow} row */
const state = (row) =>
  row.Origin === 'found' ? status('off', 'recorded') : status(LEVELS[row.Status] ?? 'off', row.Status);

/** @param {HistoryRow} row */
function note({ Origin: origin, Error: error, Changes: changes }) {
  if (origin === 'found') return `changes that were made without a deployment${error && `; at that time, ${error}`}`;
  return [origin === 'file' ? '' : origin, changes, causeOf(error)].filter(Boolean).join('. ');
}

/** @param {Stack} stack */
function history({ name, services, deployments }) {
  // The times in it are relative.
  const version = [
    Math.max(...services.map((service) => service.updated)),
    Math.floor(now() / MINUTE),
    ...deployments.map((deployment) => `${deployment.number}:${deployment.state}`),
  ].join(' ');
  const { value, error } = ask(['stack', 'history', '--format=json', name], version, jsonLines);
  /** @type {HistoryRow[]} */
  const rows = (value ?? []).map((/** @type {HistoryRow} */ row) => ({ ...row, id: String(row.ID) }));
  /** @type {Column<HistoryRow>[]} */
  const columns = [
    { name: 'Number', width: '84px', cell: (row) => row.ID },
    { name: 'Deployed', width: '16%', cell: (row) => row.CreatedAt.toLowerCase() },
    { name: 'State', width: '120px', cell: state },
    { name: 'By', width: '12%', cell: (row) => whole(author(row)) },
    { name: 'Note', cell: note },
    ...actionsColumn(rows, (row) => (row === rows[0] ? [] : deploymentActions(name, row.ID)), '136px'),
  ];
  return section(
    'Deployments',
    null,
    error && nothing(error),
    value && table('Deployments', columns, rows, 'No deployments.'),
  );
}

/** @type {Column<Deployment['pending'][number] & {id: string}>[]} */
const PENDING_COLUMNS = [
  { name: 'Service', width: '30%', cell: (row) => row.name },
  { name: 'Progress', width: '22%', cell: (row) => row.summary || 'waiting' },
  { name: 'Message', cell: (row) => row.trouble },
];

/** @param {Stack} stack */
function progress({ name, deployments }) {
  const [running, ...queued] = deployments.filter(isUnfinished);
  if (!running) return null;
  const waiting = queued.length ? `; ${number(queued.length)} more queued` : '';
  const rows = running.pending.map((row) => ({ ...row, id: row.name }));
  return section(
    `Deployment ${running.number}`,
    rowActions(runningDeploymentActions(name)),
    h('p', null, `${number(running.converged)} of ${plural(running.services, 'service')} converged${waiting}`),
    table('Services that have not converged', PENDING_COLUMNS, rows, 'Starting.'),
  );
}

/** The first problem gets the last output of a task that has just failed. @param {Stack} stack @returns {Problem[]} */
function stackProblems({ name, services }) {
  const output = services
    .flatMap(recentFailures)
    .map(({ id }) => lastLines(id))
    .find(Boolean);
  const found = withoutLinksTo(path('stacks', name), problemsOf(services, name));
  return found.map((problem, index) => (index === 0 ? { ...problem, output } : problem));
}

/** @param {string} name */
export function stackPage(name) {
  const stack = stacks().find((one) => one.name === name);
  if (!stack) return nothing('This stack does not exist (any more). ', h('a', { href: path('stacks') }, 'All stacks'));
  const [{ level, text }, { services }] = [stackHealth(stack), stack];
  const columns = SERVICE_COLUMNS.filter((column) => column.name !== 'Changed');
  return [
    heading(name, status(level, text), ...stackActions(name).map((action) => actionButton(action))),
    problemList(stackProblems(stack)),
    progress(stack),
    sitesSection(services),
    section('Services', null, table('Services', [...columns, ...usageColumns('service', `--stack=${name}`)], services)),
    dataSection(services),
    variablesSection(name),
    history(stack),
    may('logs', name) && recentLogs(name, services),
  ];
}
