// What the tasks of a service or a node have used in the last hour.

/** @import {Unit} from '../plot.js' */

import { ask, jsonLines } from '../command.js';
import { h } from '../dom.js';
import { now } from '../live.js';
import { nothing, section } from '../parts.js';
import { plotOf } from '../plot.js';
import { bytes, cpus } from '../words.js';

/** @typedef {{at: number} & Record<string, number>} Point */

/** The managers add a point this often. */
const INTERVAL = 10_000;

/** @type {Unit} */
const CPUS = { written: (nanos) => (nanos / 1e9).toFixed(2), least: 1e8 };
/** @type {Unit} */
const BYTES = { written: bytes, least: 2048, isBytes: true };

/** @param {string} text @returns {Point[]} */
const points = (text) => jsonLines(text).map((row) => ({ ...row, at: Date.parse(row.Time) }));

/** @param {string} name @param {string} level @param {string} field */
const series = (name, level, field) => ({ name, level, value: (/** @type {Point} */ point) => point[field] });

/** @param {string} text */
const byId = (text) => new Map(jsonLines(text).map((row) => [row.ID, row]));

/**
 * The columns with what tasks, services or nodes use now. They are empty where a node reports nothing.
 * @param {'task' | 'service' | 'node'} by
 * @param {...string} subject The ID of a service, `--node=ID` or `--stack=NAME`; nothing for all.
 * @returns {import('../table.js').Column<{id: string}>[]}
 */
export function usageColumns(by, ...subject) {
  const { value } = ask(
    ['stats', '--no-stream', '--format=json', `--by=${by}`, ...subject],
    Math.floor(now() / INTERVAL),
    byId,
  );
  /** @type {[string, string, (value: number) => string][]} */
  const columns = [
    ['CPU used', 'NanoCPUs', cpus],
    ['Memory used', 'MemoryBytes', bytes],
  ];
  return columns.map(([name, field, written]) => {
    const sort = (/** @type {{id: string}} */ { id }) => value?.get(id)?.[field] ?? -1;
    return {
      name,
      width: '104px',
      isNumber: true,
      sort,
      cell: (row) => (sort(row) < 0 ? '' : written(sort(row))),
    };
  });
}

/** @param {string} subject The ID of a service, or `--node=ID`. */
export function usagePlots(subject) {
  const { value } = ask(['stats', '--history', '--format=json', subject], Math.floor(now() / INTERVAL), points);
  /** @type {Point[]} */
  const all = value ?? [];
  if (!all.length) return section('Usage', null, nothing('No samples yet. Only nodes with skepd report usage.'));
  return section(
    'Usage',
    null,
    h(
      'div.usage-plots',
      null,
      plotOf(all, 'CPUs', [series('CPUs', 'busy', 'NanoCPUs')], CPUS),
      plotOf(all, 'Memory', [series('memory', 'ok', 'MemoryBytes')], BYTES),
      plotOf(
        all,
        'Network per second',
        [series('in', 'ok', 'ReceiveBytesPerSecond'), series('out', 'busy', 'SendBytesPerSecond')],
        BYTES,
      ),
      plotOf(
        all,
        'Disk per second',
        [series('read', 'ok', 'ReadBytesPerSecond'), series('written', 'busy', 'WriteBytesPerSecond')],
        BYTES,
      ),
    ),
  );
}
