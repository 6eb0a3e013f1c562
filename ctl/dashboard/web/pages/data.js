// The volumes of an application, with their backups.

/** @import {Service, Volume} from '../types.js' */

import { mayDeploy } from '../actions/action.js';
import { hasRepository, volumeBackupActions } from '../actions/backups.js';
import { actionsColumn } from '../dialog.js';
import { nothing, section, whole } from '../parts.js';
import { may } from '../session.js';
import { usedBy } from '../stacks.js';
import { swarm } from '../swarm.js';
import { table } from '../table.js';
import { backupState, lastBackup } from './backups.js';
import { runsOf } from './repository.js';
import { SIZE_COLUMN, clusterVolumeTable } from './volumes.js';

/** @type {import('../table.js').Column<Volume>[]} */
const COLUMNS = [
  { name: 'Volume', width: '22%', cell: ({ name }) => name },
  { name: 'Last backup', width: '16%', cell: lastBackup },
  { name: 'Node', cell: ({ node }) => whole(node) },
  SIZE_COLUMN,
  { name: 'Status', width: '20%', cell: (volume) => volume.status || backupState(volume) },
];

/** What the table cannot offer. @param {Volume[]} volumes @param {Service[]} services */
function advice(volumes, services) {
  if (volumes.some((volume) => volume.last_backup === null)) {
    const repository = may('administer') && !hasRepository() ? ' The swarm also needs a repository; see Backups.' : '';
    return `To back up a volume, give its service the label skep.volume-backup.${repository}`;
  }
  return services.every(mayDeploy) ? '' : 'To restore a backup, ask a deployer or an administrator.';
}

/** Nothing if the services have no volumes. @param {Service[]} services */
export function dataSection(services) {
  const local = usedBy(swarm.tables.volume.get('all'), services);
  const cluster = usedBy(swarm.tables.clustervolume.get('all'), services);
  if (!local.length && !cluster.length) return null;
  const hint = advice(local, services);
  return section(
    'Data',
    null,
    local.length > 0 && [
      table('Volumes', [...COLUMNS, ...actionsColumn(local, volumeBackupActions, '200px')], local),
      hasRepository() && runsOf(local.map(({ name }) => name)),
      hint && nothing(hint),
    ],
    cluster.length > 0 && clusterVolumeTable(cluster),
  );
}
