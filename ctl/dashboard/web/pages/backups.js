// The backups of the swarm's state, and of volumes.

/** @import {Column} from '../table.js' */
/** @import {BackupSchedule, Volume} from '../types.js' */

import { hasRepository, saversOf, volumeBackupActions } from '../actions/backups.js';
import { rowActions } from '../dialog.js';
import { serviceHealth } from '../health.js';
import { heading, linkTo, nothing, section, status, when } from '../parts.js';
import { problemList } from '../problem-list.js';
import { problems } from '../problems.js';
import { may, maySomewhere } from '../session.js';
import { swarm } from '../swarm.js';
import { table } from '../table.js';
import { bytes, span } from '../words.js';
import { backupsOf, repositorySections, storedBackups } from './repository.js';

/** @param {BackupSchedule} row */
function schedule({ every }) {
  if (every === null) return status('off', 'unknown');
  return every ? `every ${span(every)}` : status('warn', 'none');
}

/** @type {Column<BackupSchedule>[]} */
const MANAGER_COLUMNS = [
  { name: 'Manager', cell: ({ name }) => name },
  { name: 'Schedule', cell: schedule },
  {
    name: 'Newest backup',
    cell: ({ every, newest }) => when(newest) || (every ? status('warn', 'none in its folder') : ''),
  },
  { name: 'Size', cell: ({ size }) => (size ? bytes(size) : '') },
];

/** The managers decide which volumes need a backup. @param {Volume} volume */
const lacksBackup = ({ name }) => Boolean(swarm.tables.protection.get('all')?.unsaved.includes(name));

/** @param {Volume} volume */
export function lastBackup(volume) {
  if (volume.last_backup) return when(volume.last_backup);
  if (volume.last_backup === 0) return status('warn', 'not yet');
  return status(lacksBackup(volume) ? 'warn' : 'off', 'no backup');
}

/** What its last backup or restore has done, or does. @param {Volume} volume */
export function backupState(volume) {
  const { name, restored, last_backup: last } = volume;
  const { run, problem } = hasRepository() ? backupsOf(name) : { run: undefined, problem: undefined };
  if (run?.Kind === 'restore') return status('busy', 'restoring');
  if (problem) return status('bad', ['failed', 'overdue'].includes(problem) ? `backup ${problem}` : problem);
  if (run) return status('busy', 'backing up');
  const isOverdue = problems().some(
    ({ kind, objects }) => kind === 'volume-backup' && objects?.some((one) => one.name === name),
  );
  if (isOverdue) return status('bad', 'backup overdue');
  const job = saversOf(volume).find((service) => !('skep.volume-backup' in service.labels));
  if (job && (serviceHealth(job).level === 'bad' || serviceHealth(job).running))
    return status(serviceHealth(job).level, serviceHealth(job).text);
  if (restored > (last ?? 0)) return status('ok', ['restored ', when(restored)]);
  return last ? status('ok', 'backed up') : '';
}

/** @type {Column<Volume>[]} */
const VOLUME_COLUMNS = [
  { name: 'Volume', cell: ({ name }) => name },
  { name: 'Node', isMinor: true, cell: ({ node }) => node },
  { name: 'Last backup', cell: lastBackup },
  { name: 'Saved by', cell: (volume) => linkTo('service', saversOf(volume)[0]?.id) },
  { name: 'State', cell: backupState },
  { name: 'Actions', width: '200px', cell: (volume) => rowActions(volumeBackupActions(volume)) },
];

export function backupsPage() {
  const managers = swarm.tables.backup.get('all') ?? [];
  // The folders of the managers are optional in a swarm with a repository.
  const showsFolders = !hasRepository() || managers.some(({ every }) => every);
  const volumes = swarm.tables.volume
    .get('all')
    ?.filter((volume) => volume.services.length || volume.backup_jobs.length || lacksBackup(volume));
  return [
    heading('Backups', null),
    problemList(problems().filter(({ kind }) => kind?.includes('backup'))),
    section(
      'Volumes',
      null,
      table(
        'Volumes',
        VOLUME_COLUMNS,
        volumes ?? [],
        volumes ? 'No service uses a named volume.' : 'The leader has not listed the volumes yet.',
      ),
    ),
    may('administer') && repositorySections(),
    may('administer') &&
      showsFolders &&
      section(
        "The swarm's state in folders of the managers",
        null,
        table('Managers', MANAGER_COLUMNS, managers, 'The managers have not reported yet.'),
        managers.some(({ every }) => every === 0) &&
          nothing('Only the leader writes backups. Set SKEP_BACKUP_DIR in /etc/default/skepd on every manager.'),
      ),
    maySomewhere('deploy') && hasRepository() && storedBackups(),
  ];
}
