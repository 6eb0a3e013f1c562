// Makes backups and restores them. A deployer may do that for the volumes of its stack.

/** @import {Volume} from '../types.js' */
/** @import {Action} from './action.js' */

import { jsonLines, line, run } from '../command.js';
import { may } from '../session.js';
import { find, swarm } from '../swarm.js';
import { time } from '../words.js';
import { deploysVolume, mayChange } from './action.js';
import { serviceActions } from './services.js';

/**
 * As `skep backup ls` prints it.
 * @typedef {{ID: string, Name: string, Kind: string, Created: string, SizeBytes: number, Size: string, Volume: string,
 *   Node: string, Warning: string}} Backup
 */

const REPLACES =
  'The current data is replaced, and the tasks that use it restart. The node keeps that data for up to 7 days.';
const TOGETHER = ' Volumes that were saved at the same moment, with their tasks stopped, are restored too.';

export const hasRepository = () => Boolean(swarm.tables.protection.get('all')?.has_repository);

/** @param {string} title @param {string[]} what @returns {Action} */
export const backUp = (title, ...what) => ({
  name: 'Back up now',
  title,
  note: what.includes('--swarm') ? undefined : 'A service with skep.volume-backup=stop is stopped for a short time.',
  words: () => ['backup', 'run', '--detach', ...what],
});

/** @param {string} volume @param {string} id @param {string[]} more */
const restore = (volume, id, ...more) => ['volume', 'restore', '--detach', '--stop', ...more, `--id=${id}`, volume];

/** Only the user knows how to load a dump. @param {Backup} backup @returns {Action[]} */
export function backupActions({ ID: id, Kind: kind, Volume: volume, Created: created }) {
  if (kind !== 'files' || !deploysVolume(volume)) return [];
  const title = `Restore volume ${volume} from ${time(Date.parse(created))}`;
  return [{ name: 'Restore', title, destroys: REPLACES + TOGETHER, words: () => restore(volume, id, '--together') }];
}

/** A row of `skep volume ls --kept`. @param {Record<string, string>} kept @returns {Action[]} */
export function keptDataActions({ ID: id, Name: volume, Node: node }) {
  if (!mayChange('administer')) return [];
  const title = `Bring back the kept data of ${volume} on ${node}`;
  return [{ name: 'Restore', title, destroys: REPLACES, words: () => restore(volume, id, '--kept') }];
}

/** The window in which one of the volume's backups is chosen. @param {string} volume @returns {Promise<Action>} */
async function chooseBackup(volume) {
  const { code, out, err } = await run(['backup', 'ls', '--format=json', volume]);
  if (code !== 0) throw new Error(err);
  /** @type {Backup[]} */
  const all = jsonLines(out);
  const options = all.filter((backup) => backup.Kind === 'files');
  if (!options.length) {
    const command = line(['volume', 'restore', '--stop', volume]);
    const load = may('administer') ? 'Load' : 'Ask an administrator to load';
    throw new Error(
      all.length
        ? `Its backups are dumps. ${load} one with '${command}'.`
        : 'The repository has no backup of this volume.',
    );
  }
  const text = (/** @type {Backup} */ backup) =>
    [time(Date.parse(backup.Created)), backup.Name !== volume && backup.Name, backup.Size, backup.Warning]
      .filter(Boolean)
      .join(' · ');
  return {
    name: 'Restore',
    title: `Restore volume ${volume}`,
    destroys: REPLACES + TOGETHER,
    fields: [
      {
        name: 'id',
        label: 'Backup',
        type: 'select',
        value: options[0].ID,
        options: options.map((backup) => backup.ID),
        texts: options.map(text),
      },
    ],
    words: ({ id }) => restore(volume, id, '--together'),
  };
}

/** The services and jobs that save a volume. @param {Volume} volume */
export const saversOf = (volume) => volume.backup_jobs.flatMap((name) => find(swarm.tables.service, name) ?? []);

/** A job that saves the volume can also be run by an operator of its stack. @param {Volume} volume @returns {Action[]} */
export function volumeBackupActions(volume) {
  const { name, is_busy: isBusy, last_backup: lastBackup } = volume;
  const savers = saversOf(volume);
  const jobs = savers.flatMap(serviceActions).filter((action) => action.name === 'Run now');
  const usesRepository = hasRepository() && deploysVolume(name) && !isBusy;
  const hasLabel = savers.some((service) => 'skep.volume-backup' in service.labels);
  const actions = usesRepository && hasLabel ? [backUp(`Back up volume ${name}`, name)] : jobs.slice(0, 1);
  if (usesRepository && lastBackup) {
    actions.push({
      name: 'Restore',
      title: `Restore volume ${name}`,
      words: () => [],
      prepare: () => chooseBackup(name),
    });
  }
  return actions;
}
