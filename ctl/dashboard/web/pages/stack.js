// One application: what is wrong with it, its sites, services, data, deployments and logs.

/** @import {Stack} from '../stacks.js' */
/** @import {Column} from '../table.js' */
/** @import {Deployment} from '../types.js' */

import { deploymentActions, runningDeploymentActions, stackActions } from '../actions/stacks.js';
import { ask, jsonLines } from '../command.js';
import { actionButton, actionsColumn, rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { now } from '../live.js';
import { heading, nothing, section, status, whole } from '../parts.js';
import { problemList } from '../problem-list.js';
import { problemsOf } from '../problems.js';
import { path } from '../route.js';
import { may } from '../session.js';
import { isUnfinished, stackHealth, stacks } from '../stacks.js';
import { table } from '../table.js';
import { MINUTE, capitalized, number, plural } from '../words.js';
import { dataSection } from './data.js';
import { recentLogs } from './logs.js';
import { SERVICE_COLUMNS } from './services.js';
import { sitesSection } from './sites.js';
import { usageColumns } from './usage.js';

/**
 * As `skep stack history` prints it.
 * @typedef {{id: string, ID: number, CreatedAt: string, Status: string, Origin: string, Author: string, Error: string}} HistoryRow
 */

/** @type {Record<string, string>} */
const LEVELS = { complete: 'ok', failed: 'bad', queued: 'busy', started: 'busy' };

/** @type {Record<string, string>} */
const ORIGINS = { file: '', found: 'changes that were made without a deployment' };

/** Root has no user, and the author of what was found is unknown. @param {HistoryRow} row */
const author = (row) => row.Author || (row.Origin === 'found' ? '' : 'root');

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
    { name: 'Number', rank: 2, width: '84px', cell: (row) => row.ID },
    { name: 'Deployed', rank: 1, width: '20%', cell: (row) => row.CreatedAt.toLowerCase() },
    { name: 'State', rank: 1, width: '14%', cell: (row) => status(LEVELS[row.Status] ?? 'off', row.Status) },
    { name: 'By', rank: 2, width: '14%', cell: (row) => whole(author(row)) },
    { name: 'Note', rank: 3, cell: (row) => row.Error || (ORIGINS[row.Origin] ?? row.Origin) },
    ...actionsColumn(rows, (row) => (row === rows[0] ? [] : deploymentActions(name, row.ID)), '130px'),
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
  { name: 'Service', rank: 1, width: '30%', cell: (row) => row.name },
  { name: 'Progress', rank: 1, width: '22%', cell: (row) => row.summary || 'waiting' },
  { name: 'Message', rank: 2, cell: (row) => row.trouble },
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

/** The last deployment, if it has not succeeded. @param {Stack} stack @returns {import('../problems.js').Problem[]} */
function failedDeployment({ name, deployments }) {
  const last = deployments.at(-1);
  if (!last?.error || deployments.some(isUnfinished)) return [];
  const remedies = stackActions(name).filter((action) => ['Edit', 'Roll back'].includes(action.name));
  const hasFailed = last.state === 'failed';
  return [
    {
      key: `deployment ${last.number}`,
      level: hasFailed ? 'bad' : 'warn',
      title: `Deployment ${last.number} ${hasFailed ? 'has failed' : 'was cancelled'}`,
      advice: `Some services may not have its settings. Deploy again${last.number > 1 ? ', or roll back' : ''}.`,
      details: [capitalized(last.error)],
      href: path('stacks', name),
      remedies: remedies.map((action) => ({ name: action.name, action })),
    },
  ];
}

/** @param {string} name */
export function stackPage(name) {
  const stack = stacks().find((one) => one.name === name);
  if (!stack) return nothing('This stack does not exist (any more). ', h('a', { href: path('stacks') }, 'All stacks'));
  const [{ level, text }, { services }] = [stackHealth(stack), stack];
  const columns = SERVICE_COLUMNS.filter((column) => column.name !== 'Changed');
  return [
    heading(name, status(level, text), ...stackActions(name).map((action) => actionButton(action))),
    problemList([...failedDeployment(stack), ...problemsOf(services, name)]),
    progress(stack),
    sitesSection(services),
    section('Services', null, table('Services', [...columns, ...usageColumns('service', `--stack=${name}`)], services)),
    dataSection(services),
    history(stack),
    may('logs', name) && recentLogs(name, services),
  ];
}
