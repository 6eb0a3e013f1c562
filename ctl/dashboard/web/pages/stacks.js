// Applications that were deployed from Compose files.

/** @import {Deployment, Service} from '../types.js' */

import { deployActions, deploymentActions, runningDeploymentActions, stackActions } from '../actions/stacks.js';
import { ask, jsonLines } from '../command.js';
import { actionButton, rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { serviceHealth } from '../health.js';
import { now } from '../live.js';
import { filterField, heading, matcher, nothing, section, status } from '../parts.js';
import { chosen, path } from '../route.js';
import { computed, grouped, swarm } from '../swarm.js';
import { byName, count, table } from '../table.js';
import { MINUTE, number, plural } from '../words.js';
import { SERVICE_COLUMNS } from './services.js';

/** @typedef {{id: string, name: string, services: Service[], deployments: Deployment[]}} Stack */

const stacks = computed((tables) => {
  const groups = grouped(tables.service.values(), (service) => service.stack);
  groups.delete('');
  const deployments = grouped(tables.deployment.values(), (deployment) => deployment.stack);
  const stack = (/** @type {string} */ name) => ({
    id: name,
    name,
    services: (groups.get(name) ?? []).sort(byName),
    deployments: (deployments.get(name) ?? []).sort((a, b) => a.number - b.number),
  });
  return [...new Set([...groups.keys(), ...deployments.keys()])].map(stack).sort(byName);
});

const isUnfinished = (/** @type {Deployment} */ { state }) => state === 'queued' || state === 'started';

/** The state of its deployment, or else the worst state of its services. @param {Stack} stack */
function stateOf({ services, deployments }) {
  const running = deployments.find(isUnfinished);
  if (running) return status('busy', `deploying ${running.converged}/${running.services}`);
  if (!swarm.tables.health.size) return status('off', 'not checked');
  const levels = services.map((service) => serviceHealth(service).level);
  if (levels.includes('bad')) return status('bad', 'in trouble');
  if (levels.includes('busy')) return status('busy', 'changing');
  return levels.includes('ok') ? status('ok', 'running') : status('off', 'off');
}

const sum = (/** @type {number[]} */ values) => values.reduce((all, one) => all + one, 0);

/** @type {import('../table.js').Column<Stack>[]} */
const COLUMNS = [
  {
    name: 'Name',
    rank: 1,
    width: '30%',
    cell: (stack) => h('a', { href: path('stacks', stack.name) }, h('bdi', null, stack.name)),
    sort: (stack) => stack.name,
  },
  { name: 'State', rank: 1, width: '25%', cell: stateOf },
  {
    name: 'Services',
    rank: 1,
    width: '20%',
    isNumber: true,
    cell: (stack) => number(stack.services.length),
    sort: (stack) => stack.services.length,
  },
  {
    name: 'Tasks',
    rank: 2,
    width: '25%',
    isNumber: true,
    sort: (stack) => sum(stack.services.map((service) => serviceHealth(service).running)),
    cell: (stack) =>
      `${number(sum(stack.services.map((service) => serviceHealth(service).running)))}/${number(sum(stack.services.map((service) => serviceHealth(service).wanted)))}`,
  },
];

export function stacksPage() {
  const matches = matcher(chosen('q'));
  const rows = stacks().filter((stack) => matches(stack.name));
  return [
    heading(
      'Stacks',
      count(rows.length, stacks().length, 'stacks'),
      deployActions().map((action) => actionButton(action)),
    ),
    h('div.filters', null, filterField('Name')),
    table('Stacks', COLUMNS, rows, 'No stacks.'),
  ];
}

/** As `skep stack history` prints it. @typedef {{id: string, ID: number, CreatedAt: string, Status: string, Services: number, Origin: string}} HistoryRow */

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
  /** @type {import('../table.js').Column<HistoryRow>[]} */
  const columns = [
    { name: 'Number', rank: 1, width: '15%', cell: (row) => row.ID },
    { name: 'Deployed', rank: 1, width: '25%', cell: (row) => row.CreatedAt },
    { name: 'State', rank: 1, width: '20%', cell: (row) => row.Status },
    { name: 'From', rank: 3, width: '20%', cell: (row) => row.Origin },
    {
      name: 'Actions',
      rank: 2,
      width: '20%',
      cell: (row) => row !== rows[0] && rowActions(deploymentActions(name, row.ID)),
    },
  ];
  return section(
    'Deployments',
    null,
    error && nothing(error),
    value && table('Deployments', columns, rows, 'No deployments.'),
  );
}

/** @type {import('../table.js').Column<Deployment['pending'][number] & {id: string}>[]} */
const PENDING_COLUMNS = [
  { name: 'Service', rank: 1, width: '30%', cell: (row) => row.name },
  { name: 'Progress', rank: 1, width: '30%', cell: (row) => row.summary || 'waiting' },
  { name: 'Message', rank: 2, width: '40%', cell: (row) => row.trouble },
];

/** The deployment that is running, or the last one if it has not succeeded. @param {Stack} stack */
function progress({ name, deployments }) {
  const [running, ...queued] = deployments.filter(isUnfinished);
  const shown = running ?? deployments[deployments.length - 1];
  if (!shown || (!running && !shown.error)) return null;
  const title = `Deployment ${shown.number}`;
  if (!running) return section(title, null, h('p', null, status('bad', shown.state), ' ', shown.error));
  const waiting = queued.length ? `; ${number(queued.length)} more queued` : '';
  const rows = running.pending.map((row) => ({ ...row, id: row.name }));
  return section(
    title,
    rowActions(runningDeploymentActions(name)),
    h('p', null, `${number(running.converged)} of ${plural(running.services, 'service')} converged${waiting}`),
    table('Services that have not converged', PENDING_COLUMNS, rows, 'Starting.'),
  );
}

/** @param {string} name */
export function stackPage(name) {
  const stack = stacks().find((one) => one.name === name);
  if (!stack) return nothing('This stack does not exist (any more). ', h('a', { href: path('stacks') }, 'All stacks'));
  return [
    heading(name, stateOf(stack), ...stackActions(name).map((action) => actionButton(action))),
    progress(stack),
    section('Services', null, table('Services', SERVICE_COLUMNS, stack.services)),
    history(stack),
  ];
}
