// How services and nodes are doing, computed from their rows.

/** @import {Service, SwarmEvent, SwarmNode, Task} from './types.js' */

import { connection, now } from './live.js';
import { computed, swarm, tasksOfService, tasksOnNode } from './swarm.js';
import { ASSIGNED, COMPLETE, HOUR, MINUTE, RUNNING, capitalized, span } from './words.js';

/**
 * `level` is `ok`, `busy` while it changes, `bad`, or `off` if nothing should run.
 * @typedef {{level: string, text: string, why: string, wanted: number, running: number, starting: number,
 *   waiting: number, done: number, current: Task[], failures: Failures | undefined}} Health
 * @typedef {{count: number, recent: number, last: SwarmEvent}} Failures
 */

/** A task that waits for longer than this does not just wait for its turn. */
const WAIT_MAX = 5_000;
/** As many failures in a short time mean that a service fails again and again. */
const FAILURES_MAX = 3;
const SHORT_TIME = 5 * MINUTE;

/** Whether it belongs to what the service is now: it should run, or does. @param {Task} task */
export const isCurrent = (task) => task.desired <= COMPLETE && task.state <= RUNNING;

/** Its last report says nothing then. @param {Task} task */
function isOnLostNode(task) {
  const node = swarm.tables.node.get(task.node);
  return node !== undefined && (node.state === 'down' || node.held);
}

const isJob = (/** @type {Service} */ service) => service.mode.endsWith('job');

/** Whether it runs on a schedule. @param {Service} service */
export const isScheduled = (service) => service.scheduled;

/** The message of a canary step that starts or holds; empty without one. @param {Service} service */
export const canaryStep = (service) => (service.update?.phase === 'canary update' ? service.update.message : '');

/** What failed in the last hour, by service. */
export const failuresByService = computed((tables) => {
  /** @type {Map<string, Failures>} */
  const found = new Map();
  const time = now();
  for (const event of tables.event.values()) {
    if (event.kind !== 'task' || !event.service || time - event.at > HOUR) continue;
    const recent = time - event.at < SHORT_TIME ? 1 : 0;
    const known = found.get(event.service);
    if (!known) found.set(event.service, { count: 1, recent, last: event });
    else {
      known.count += 1;
      known.recent += recent;
      if (event.at > known.last.at) known.last = event;
    }
  }
  return found;
});

/**
 * @param {Service} service
 * @returns {Health}
 */
function healthOf(service) {
  const tasks = tasksOfService(service.id);
  const current = tasks.filter(isCurrent);
  const failures = failuresByService().get(service.id);
  let running = 0;
  let waiting = 0;
  let lost = 0;
  /** @type {Task | undefined} */
  let stuck;
  for (const task of current) {
    if (isOnLostNode(task)) lost += 1;
    else if (task.state === RUNNING) running += 1;
    else if (task.state < ASSIGNED) {
      waiting += 1;
      if (task.message && now() - task.at > WAIT_MAX) stuck ??= task;
    }
  }
  const done = tasks.filter((task) => task.state === COMPLETE && task.version === service.version).length;
  const wanted = service.replicas ?? current.length;
  const numbers = {
    wanted,
    running,
    waiting,
    starting: current.length - running - waiting - lost,
    done,
    current,
    failures,
  };
  const isFailing = failures !== undefined && failures.recent >= FAILURES_MAX;
  /** @type {(level: string, text: string, why?: string) => Health} */
  const health = (level, text, why = '') => ({ level, text, why, ...numbers });
  const why = stuck?.message || (isFailing ? (failures.last.error ?? '') : '');

  const phase = service.update?.phase ?? '';
  if (canaryStep(service) && !stuck) return health('busy', phase, canaryStep(service));
  if (isScheduled(service) && !current.length) return health('off', 'scheduled');
  if (phase.endsWith('paused')) return health('bad', phase, service.update?.message);
  if (isJob(service)) {
    if (done >= wanted && !current.length) return health('off', 'complete');
    return why ? health('bad', 'job is not progressing', why) : health('busy', 'job runs');
  }
  if (stuck) return health('bad', 'tasks wait for a node', why);
  if (lost) return health('bad', 'tasks on lost nodes');
  if (service.mode === 'global' && !current.length) return health('bad', 'no suitable node');
  if (isFailing) return health('bad', 'keeps failing', why);
  if (phase) return health('busy', phase);
  if (wanted === 0 && !running) return health('off', 'scaled to 0');
  if (running < wanted) return health('busy', 'starting');
  return health('ok', 'running');
}

const health = computed(
  (tables) => new Map([...tables.service.values()].map((service) => [service.id, healthOf(service)])),
);
/** @param {Service} service */
export const serviceHealth = (service) => health().get(service.id) ?? healthOf(service);

/** How many of its tasks run, as `skep service ls` has it. @param {Service} service */
export function replicas(service) {
  const { running, wanted, done } = serviceHealth(service);
  return isJob(service) ? `${done}/${wanted} done` : `${running}/${wanted}`;
}

/** @param {SwarmNode} node */
export function nodeHealth(node) {
  const offline = node.manager?.reachability === 'unreachable';
  if (node.state === 'down' || node.state === 'disconnected') return { level: 'bad', text: node.state };
  if (node.held) return { level: 'warn', text: 'silent' };
  if (node.state !== 'ready') return { level: 'busy', text: node.state };
  if (offline) return { level: 'bad', text: 'unreachable for the leader' };
  if (node.availability === 'drain') return { level: 'off', text: 'drained' };
  if (node.availability === 'pause') return { level: 'off', text: 'paused' };
  return { level: 'ok', text: 'ready' };
}

/** Whether the node may get tasks. @param {SwarmNode} node */
export const takesTasks = (node) => node.state === 'ready' && node.availability === 'active';

/**
 * What tasks on a node reserve. Tasks that are to end still have it.
 * @param {string} id
 */
export function reservedOn(id) {
  let cpu = 0;
  let memory = 0;
  let running = 0;
  for (const task of tasksOnNode(id)) {
    if (task.state > RUNNING) continue;
    cpu += task.cpu;
    memory += task.memory;
    if (task.state === RUNNING) running += 1;
  }
  return { cpu, memory, running };
}

/** Managers, and how many of them may be lost. */
export const quorum = computed((tables) => {
  const managers = [...tables.node.values()].filter((node) => node.manager);
  const reachable = managers.filter((node) => node.manager?.reachability === 'reachable').length;
  const needed = Math.floor(managers.length / 2) + 1;
  return { managers, reachable, needed, margin: reachable - needed };
});

/** Why the page may be out of date: a title and a sentence. @returns {[string, string] | null} */
export function outage() {
  const daemon = swarm.tables.daemon.get('status');
  const watch = swarm.tables.daemon.get('watch');
  if (connection.state === 'lost') {
    return [
      'The dashboard is not responding',
      `Last updated ${span(Date.now() - connection.heardAt)} ago. Reconnecting automatically.`,
    ];
  }
  if (daemon?.state === 'lost')
    return [
      'The daemon is not responding',
      `${capitalized(daemon.error)}. Showing the last known state; reconnecting automatically.`,
    ];
  if (daemon?.state && daemon.state !== 'active')
    return [`The daemon is ${daemon.state}`, capitalized(daemon.error) || 'See skep status on its machine.'];
  return watch?.error ? ['Live updates are interrupted', `${capitalized(watch.error)}. Retrying automatically.`] : null;
}

/** The node that leads; `undefined` if there is none. */
export const leader = () => swarm.tables.node.get(swarm.tables.raft.get('status')?.leader ?? '');
