// What the page knows of the swarm: a table for each kind of row, and values that are computed from them.

/** @import {Rows, Task} from './types.js' */

/** @typedef {{[Kind in keyof Rows]: Map<string, Rows[Kind]>}} Tables */

/** @returns {Tables} */
export function emptyTables() {
  const kinds = /** @type {(keyof Rows)[]} */ ([
    'daemon',
    'raft',
    'cluster',
    'manager',
    'quorum',
    'headline',
    'node',
    'service',
    'network',
    'secret',
    'config',
    'deployment',
    'usage',
    'shortage',
    'finding',
    'health',
    'stackhealth',
    'backup',
    'protection',
    'volume',
    'clustervolume',
    'load',
    'certificate',
    'sample',
    'event',
    'task',
  ]);
  return /** @type {Tables} */ (Object.fromEntries(kinds.map((kind) => [kind, new Map()])));
}

/** The tables are replaced as a whole by a new snapshot. The version changes with them, and with the address of the page. */
export const swarm = { tables: emptyTables(), version: 0 };

/**
 * Makes a row of what the server sent; long lists come without names.
 * @param {string} kind
 * @param {string} id
 * @param {any} sent
 */
function read(kind, id, sent) {
  if (kind === 'task') {
    const [service, slot, node, state, desired, at, version, image, cpu, memory, message] = sent;
    return { id, service, slot, node, state, desired, at, version, image, cpu, memory, message };
  }
  if (kind === 'sample') {
    const [at, [waiting, starting, running], restarts, writes, elections] = sent;
    return { at, waiting, starting, running, restarts, writes, elections };
  }
  if (kind === 'event') return { key: id, ...sent };
  return Array.isArray(sent) ? sent : { id, ...sent };
}

/**
 * Takes the rows of a batch; `null` stands for one that is gone.
 * @param {Tables} tables
 * @param {Record<string, Record<string, any>>} batch
 */
export function apply(tables, batch) {
  for (const kind in batch) {
    const table = /** @type {Map<string, any> | undefined} */ (tables[/** @type {keyof Rows} */ (kind)]);
    // A newer server may have more kinds.
    if (!table) continue;
    const rows = batch[kind];
    for (const id in rows) {
      if (rows[id] === null) table.delete(id);
      else table.set(id, read(kind, id, rows[id]));
    }
  }
  // Both come on their own.
  for (const id in { ...batch.node, ...batch.manager }) {
    const node = tables.node.get(id);
    if (node) node.manager = tables.manager.get(id) ?? null;
  }
  swarm.version += 1;
}

/**
 * A value that is computed again only after the swarm or the address of the page has changed.
 * @template T
 * @param {(tables: Tables) => T} compute
 * @returns {() => T}
 */
export function computed(compute) {
  let version = -1;
  /** @type {T} */
  let value;
  return () => {
    if (version !== swarm.version) {
      version = swarm.version;
      value = compute(swarm.tables);
    }
    return value;
  };
}

/**
 * Lists with the same key together.
 * @template T
 * @param {Iterable<T>} rows
 * @param {(row: T) => string} key
 * @returns {Map<string, T[]>}
 */
export function grouped(rows, key) {
  /** @type {Map<string, T[]>} */
  const groups = new Map();
  for (const row of rows) {
    const group = groups.get(key(row));
    if (group) group.push(row);
    else groups.set(key(row), [row]);
  }
  return groups;
}

/**
 * The object with this ID or name.
 * @template {{name: string}} T
 * @param {Map<string, T>} table
 * @param {string} given
 */
export const find = (table, given) => table.get(given) ?? [...table.values()].find(({ name }) => name === given);

/** @type {Task[]} */
const NONE = [];
const byService = computed((tables) => grouped(tables.task.values(), (task) => task.service));
const byNode = computed((tables) => grouped(tables.task.values(), (task) => task.node));

/** @param {string} id */
export const tasksOfService = (id) => byService().get(id) ?? NONE;
/** @param {string} id */
export const tasksOnNode = (id) => byNode().get(id) ?? NONE;
