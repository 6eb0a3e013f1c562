// The swarm's repository for backups, with its schedules and backups. Users get only what concerns their volumes.

/** @import {Action} from '../actions/action.js' */
/** @import {Backup} from '../actions/backups.js' */
/** @import {Column} from '../table.js' */

import { mayChange } from '../actions/action.js';
import { backUp, backupActions, hasRepository } from '../actions/backups.js';
import { ask, jsonLines } from '../command.js';
import { actionButton, rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { now } from '../live.js';
import { facts, filterField, matcher, nothing, section, status, when, whole } from '../parts.js';
import { chosen } from '../route.js';
import { swarm } from '../swarm.js';
import { table } from '../table.js';
import { bytes, time } from '../words.js';

/**
 * As `skep backup repository inspect` prints them.
 * @typedef {{Kind: string, Volume: string, Slot: number, Service: string, Schedule: string,
 *   Last: {SizeBytes: number} | null, SucceededAt: string | null, NextAt: string | null, Error: string,
 *   Verdict: string}} Status
 * @typedef {{Name: string, Services: string[], Status: string}} Unsaved
 * @typedef {{Number: number, Kind: string, Phase: string, Volumes: string[], Node: string, DoneBytes: number,
 *   TotalBytes: number, Message: string, CreatedAt: string | null}} Run
 * @typedef {{URL: string, Host: string, Statuses: Status[], WithoutBackups: Unsaved[], Runs: Run[]}} Repository
 */

const REFRESH_INTERVAL = 3_000;

/** @type {Record<string, string>} */
const KINDS = {
  swarm: 'State of the swarm',
  check: 'Check',
  cleanup: 'Cleanup',
  volume: 'Backup',
  restore: 'Restore',
  drill: 'Drill',
};

/** @param {Status} row */
const hasProblem = (row) => !['ok', 'scheduled', 'no label'].includes(row.Verdict);

/** @param {string | null} text */
const moment = (text) => (text ? Date.parse(text) : 0);

/** @param {Status} row */
function nameOf({ Kind: kind, Volume: volume, Service: service, Slot: slot }) {
  if (kind !== 'volume' && kind !== 'drill') return KINDS[kind] ?? kind;
  const name = kind === 'drill' ? `Drill of ${service}` : volume;
  return slot > 1 ? `${name} (slot ${slot})` : name;
}

/** @param {Status} row @returns {Action[]} */
function actionsOf({ Kind: kind, Volume: volume, Service: service, Schedule: schedule }) {
  if (!schedule || !mayChange('administer')) return [];
  if (kind === 'volume') return [backUp(`Back up volume ${volume}`, volume)];
  if (kind === 'swarm') return [backUp('Back up the state of the swarm', '--swarm')];
  if (kind === 'drill')
    return [{ name: 'Drill now', title: `Drill ${service}`, words: () => ['backup', 'drill', '--detach', service] }];
  if (kind !== 'check') return [];
  return [{ name: 'Check now', title: 'Check the repository', words: () => ['backup', 'check', '--detach'] }];
}

/** @type {Column<Status & {id: string}>[]} */
const STATUS_COLUMNS = [
  { name: 'Name', width: '20%', cell: (row) => whole(nameOf(row)) },
  { name: 'Last success', width: '120px', cell: (row) => when(moment(row.SucceededAt)) || 'never' },
  { name: 'Size', isMinor: true, width: '96px', cell: (row) => (row.Last ? bytes(row.Last.SizeBytes) : '') },
  {
    name: 'Next run',
    isMinor: true,
    width: '200px',
    cell: (row) => (row.Schedule ? time(moment(row.NextAt)) : 'no schedule'),
  },
  { name: 'Status', cell: (row) => (hasProblem(row) ? status('bad', whole(row.Error || row.Verdict)) : row.Verdict) },
  { name: 'Actions', width: '130px', cell: (row) => rowActions(actionsOf(row)) },
];

/** @type {Column<Unsaved & {id: string}>[]} */
const UNSAVED_COLUMNS = [
  { name: 'Name', cell: (row) => whole(row.Name) },
  { name: 'Services', isMinor: true, cell: (row) => whole(row.Services.join(', ')) },
  { name: 'Status', cell: (row) => (row.Status === 'declined' ? row.Status : status('warn', row.Status)) },
];

/** @param {Run} run */
function progress({ DoneBytes: done, TotalBytes: total, Message: message }) {
  if (message || !done) return message;
  return total ? `${bytes(done)} of ${bytes(total)}` : bytes(done);
}

/** @type {Column<Run & {id: string}>[]} */
const RUN_COLUMNS = [
  { name: 'Run', cell: (run) => whole(`${KINDS[run.Kind] ?? run.Kind} ${run.Volumes.join(', ')}`.trim()) },
  { name: 'Node', isMinor: true, cell: (run) => whole(run.Node) },
  { name: 'Created', isMinor: true, width: '120px', cell: (run) => when(moment(run.CreatedAt)) },
  { name: 'Phase', width: '140px', cell: (run) => status('busy', run.Phase) },
  { name: 'Progress', cell: (run) => whole(progress(run)) },
];

/** @type {Column<Backup & {id: string}>[]} */
const BACKUP_COLUMNS = [
  { name: 'Name', width: '20%', cell: (row) => whole(row.Name) },
  { name: 'Created', width: '13%', cell: (row) => when(moment(row.Created)) },
  { name: 'Time', width: '20%', cell: (row) => time(moment(row.Created)) },
  { name: 'Size', width: '96px', cell: (row) => bytes(row.SizeBytes) },
  { name: 'Kind', isMinor: true, width: '80px', cell: (row) => row.Kind },
  { name: 'ID', isMinor: true, width: '100px', cell: (row) => row.ID },
  { name: 'Warning', cell: (row) => row.Warning && status('warn', whole(row.Warning)) },
  { name: 'Actions', width: '130px', cell: (row) => rowActions(backupActions(row)) },
];

const inspect = () => ask(['backup', 'repository', 'inspect', '--format=json'], Math.floor(now() / REFRESH_INTERVAL));

/** @param {Run[]} runs */
const runTable = (runs) =>
  runs.length > 0 &&
  table(
    'Runs',
    RUN_COLUMNS,
    runs.map((run) => ({ ...run, id: String(run.Number) })),
  );

/** The backups and restores of these volumes that run now. @param {string[]} volumes */
export function runsOf(volumes) {
  /** @type {Run[]} */
  const runs = inspect().value?.Runs ?? [];
  return runTable(runs.filter((run) => run.Volumes.some((name) => volumes.includes(name))));
}

/** The run for this volume, and the verdict if its backups have a problem. @param {string} volume */
export function backupsOf(volume) {
  /** @type {Repository | null} */
  const repository = inspect().value;
  return {
    run: repository?.Runs.find((run) => run.Volumes.includes(volume)),
    problem: repository?.Statuses.find((row) => row.Volume === volume && hasProblem(row))?.Verdict,
  };
}

/** The backups in the repository, the newest first. */
export function storedBackups() {
  /** @type {Repository | null} */
  const repository = inspect().value;
  if (!repository) return null;
  // Listing reads the storage, so it is repeated only after a run.
  const version = repository.Statuses.map((row) => row.SucceededAt).join();
  const { value, error } = ask(['backup', 'ls', '--format=json'], version, jsonLines);
  const matches = matcher(chosen('q'));
  /** @type {Backup[]} */
  const all = value ?? [];
  const rows = all
    .filter((row) => matches(`${row.Name} ${row.ID}`))
    .map((row) => ({ ...row, id: `${row.ID} ${row.Name}` }));
  const none = all.length ? 'No backup matches the filter.' : 'The repository has no backups yet.';
  return section(
    'Stored backups',
    filterField('Volume or ID'),
    error ? nothing(error) : table('Stored backups', BACKUP_COLUMNS, rows, value ? none : 'Reading the repository…'),
  );
}

export function repositorySections() {
  if (!hasRepository()) {
    const advice = [
      'This swarm has none, so its volumes get no backups. Add one with ',
      h('code', null, 'skep backup repository add'),
      '.',
    ];
    return [
      section(
        'Repository',
        null,
        nothing(swarm.tables.protection.size ? advice : 'The managers have not reported yet.'),
      ),
    ];
  }
  const { value, error } = inspect();
  /** @type {Repository | null} */
  const repository = value;
  if (error || !repository) return [section('Repository', null, nothing(error || 'The leader has not answered yet.'))];
  const statuses = repository.Statuses.map((row) => ({
    ...row,
    id: `${row.Kind}/${row.Volume}/${row.Service}/${row.Slot}`,
  }));
  const unsaved = repository.WithoutBackups.map((row) => ({ ...row, id: row.Name }));
  return [
    section(
      'Repository',
      mayChange('administer') && actionButton(backUp('Back up all volumes with the label, and the swarm')),
      facts([
        ['Address', whole(repository.URL)],
        ['Host of its snapshots', whole(repository.Host)],
      ]),
      table('Schedules', STATUS_COLUMNS, statuses, 'The leader has not planned a backup yet.'),
    ),
    unsaved.length > 0 &&
      section('Data without backups', null, table('Data without backups', UNSAVED_COLUMNS, unsaved)),
    repository.Runs.length > 0 && section('In progress', null, runTable(repository.Runs)),
  ];
}
