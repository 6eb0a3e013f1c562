// The revisions of a service, and the runs of a scheduled job.

/** @import {Service} from '../types.js' */
import { revisionActions } from '../actions/services.js';
import { ask, jsonLines } from '../command.js';
import { rowActions } from '../dialog.js';
import { isScheduled } from '../health.js';
import { now } from '../live.js';
import { imageName, nothing, section } from '../parts.js';
import { table } from '../table.js';

/** A row as a command of `skep` prints it. @typedef {{id: string} & Record<string, any>} Row */
/** @typedef {import('../table.js').Column<Row>} Column */

/** The end of a run does not change its service, and the times in the rows are relative. */
const REFRESH_INTERVAL = 5_000;

/**
 * @param {string} name
 * @param {string} width
 * @param {string} field
 * @returns {Column}
 */
const column = (name, width, field) => ({ name, width, cell: (row) => String(row[field] ?? '') });

/**
 * @param {string} title
 * @param {string} command of `skep service`
 * @param {Service} service
 * @param {Column[]} columns
 */
function listing(title, command, service, columns) {
  const version = `${service.updated} ${Math.floor(now() / REFRESH_INTERVAL)}`;
  const { value, error } = ask(['service', command, '--format=json', service.id], version, jsonLines);
  /** @type {Row[]} */
  const rows = (value ?? []).map((/** @type {Row} */ row) => ({ ...row, id: String(row.ID ?? row.Due) }));
  return section(title, null, error && nothing(error), value && table(title, columns, rows, 'None yet.'));
}

/** @param {Service} service */
export const revisions = (service) =>
  (service.has_previous || Boolean(service.update)) &&
  listing('Revisions', 'history', service, [
    column('Number', '10%', 'ID'),
    column('Created', '15%', 'CreatedAt'),
    column('State', '15%', 'Status'),
    { name: 'Image', width: '25%', cell: (row) => imageName(row.Image.split('@')[0]) },
    column('Changes', '20%', 'Changes'),
    {
      name: 'Actions',
      width: '15%',
      cell: (row) => row.Status !== 'current' && rowActions(revisionActions(service, row.ID)),
    },
  ]);

/** @param {Service} service */
export const runs = (service) =>
  isScheduled(service) &&
  listing('Runs', 'runs', service, [
    column('Number', '10%', 'ID'),
    column('Due', '25%', 'Due'),
    column('State', '15%', 'State'),
    column('Duration', '10%', 'Duration'),
    column('Exit code', '15%', 'ExitCode'),
    column('Error', '25%', 'Error'),
  ]);
