// The swarm's repository for backups, with the results of its schedules. Only administrators may read it.

/** @import {Action} from '../actions/action.js' */
/** @import {Column} from '../table.js' */

import { takesChanges } from '../actions/action.js';
import { ask } from '../command.js';
import { actionButton, rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { now } from '../live.js';
import { facts, nothing, section, status, when } from '../parts.js';
import { table } from '../table.js';
import { bytes, time } from '../words.js';

/**
 * As `skep backup repository inspect` prints them.
 * @typedef {{Kind: string, Volume: string, Slot: number, Schedule: string, Last: {SizeBytes: number} | null,
 *   SucceededAt: string | null, NextAt: string | null, Error: string, Damaged: boolean}} Status
 * @typedef {{Number: number, Kind: string, Phase: string, Volumes: string[], Node: string, DoneBytes: number,
 *   TotalBytes: number, Message: string, CreatedAt: string | null}} Run
 * @typedef {{URL: string, Host: string, Statuses: Status[], Runs: Run[]}} Repository
 */

const REFRESH_INTERVAL = 3_000;

/** @type {Record<string, string>} */
const KINDS = { swarm: 'State of the swarm', check: 'Check', cleanup: 'Cleanup', volume: 'Backup', restore: 'Restore' };

/** @param {string | null} text */
const moment = (text) => (text ? Date.parse(text) : 0);

/** @param {string} text */
const whole = (text) => h('bdi', { title: text }, text);

/** @param {Status} row */
function nameOf({ Kind: kind, Volume: volume, Slot: slot }) {
  if (kind !== 'volume') return KINDS[kind] ?? kind;
  return slot > 1 ? `${volume} (slot ${slot})` : volume;
}

/** @param {string} title @param {string[]} what @returns {Action} */
const backUp = (title, ...what) => ({
  name: 'Back up now',
  title,
  note: what.includes('--swarm') ? undefined : 'A service with skep.volume-backup=stop is stopped for a short time.',
  words: () => ['backup', 'run', '--detach', ...what],
});

/** @param {Status} row @returns {Action[]} */
function actionsOf({ Kind: kind, Volume: volume, Schedule: schedule }) {
  if (!schedule || !takesChanges('administer')) return [];
  if (kind === 'volume') return [backUp(`Back up volume ${volume}`, volume)];
  if (kind === 'swarm') return [backUp('Back up the state of the swarm', '--swarm')];
  if (kind !== 'check') return [];
  return [{ name: 'Check now', title: 'Check the repository', words: () => ['backup', 'check', '--detach'] }];
}

/** @type {Column<Status & {id: string}>[]} */
const STATUS_COLUMNS = [
  { name: 'Name', rank: 1, width: '20%', cell: (row) => whole(nameOf(row)) },
  { name: 'Last success', rank: 1, width: '120px', cell: (row) => when(moment(row.SucceededAt)) || 'never' },
  { name: 'Size', rank: 3, width: '96px', cell: (row) => (row.Last ? bytes(row.Last.SizeBytes) : '') },
  { name: 'Next run', rank: 3, width: '200px', cell: (row) => (row.Schedule ? time(moment(row.NextAt)) : 'no label') },
  { name: 'Error', rank: 2, cell: (row) => row.Error && status('bad', whole(row.Error)) },
  { name: 'Actions', rank: 1, width: '130px', cell: (row) => rowActions(actionsOf(row)) },
];

/** @param {Run} run */
function progress({ DoneBytes: done, TotalBytes: total, Message: message }) {
  if (message || !done) return message;
  return total ? `${bytes(done)} of ${bytes(total)}` : bytes(done);
}

/** @type {Column<Run & {id: string}>[]} */
const RUN_COLUMNS = [
  { name: 'Run', rank: 1, cell: (run) => whole(`${KINDS[run.Kind] ?? run.Kind} ${run.Volumes.join(', ')}`.trim()) },
  { name: 'Node', rank: 3, cell: (run) => whole(run.Node) },
  { name: 'Created', rank: 3, width: '120px', cell: (run) => when(moment(run.CreatedAt)) },
  { name: 'Phase', rank: 1, width: '140px', cell: (run) => status('busy', run.Phase) },
  { name: 'Progress', rank: 2, cell: (run) => whole(progress(run)) },
];

export function repositorySections() {
  const words = ['backup', 'repository', 'inspect', '--format=json'];
  const { value, error } = ask(words, Math.floor(now() / REFRESH_INTERVAL));
  /** @type {Repository | null} */
  const repository = value;
  // Without a repository, the error says how to add one.
  if (error || !repository) return [section('Repository', null, nothing(error || 'The leader has not answered yet.'))];
  const statuses = repository.Statuses.map((row) => ({ ...row, id: `${row.Kind}/${row.Volume}/${row.Slot}` }));
  const runs = repository.Runs.map((run) => ({ ...run, id: String(run.Number) }));
  return [
    section(
      'Repository',
      takesChanges('administer') && actionButton(backUp('Back up all volumes with the label, and the swarm')),
      facts([
        ['Address', whole(repository.URL)],
        ['Host of its snapshots', whole(repository.Host)],
      ]),
      table('Schedules', STATUS_COLUMNS, statuses, 'The leader has not planned a backup yet.'),
    ),
    runs.length > 0 && section('In progress', null, table('Runs', RUN_COLUMNS, runs)),
  ];
}
