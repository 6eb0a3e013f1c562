// How services and nodes are doing. The managers judge services, by the rules of `skep doctor`.

/** @import {Health, Service, SwarmEvent, SwarmNode, Task} from './types.js' */

import { connection, now } from './live.js';
import { computed, swarm, tasksOnNode } from './swarm.js';
import { COMPLETE, HOUR, RUNNING, capitalized, span } from './words.js';

/** @typedef {{count: number, last: SwarmEvent}} Failures */

/** Whether it belongs to what the service is now: it should run, or does. @param {Task} task */
export const isCurrent = (task) => task.desired <= COMPLETE && task.state <= RUNNING;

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

    const known = found.get(event.service);
    if (!known) found.set(event.service, { count: 1, last: event });
    else {
      known.count += 1;

      if (event.at > known.last.at) known.last = event;
    }
  }
  return found;
});

const health = computed((tables) => new Map(tables.health.get('all')?.map((row) => [row.id, row])));

/** @param {Service} service @returns {Health} */
export const serviceHealth = ({ id }) =>
  health().get(id) ?? { id, level: 'off', text: 'not checked', running: 0, wanted: 0, done: 0, sites: [] };

/** How many of its tasks run, as `skep service ls` has it. @param {Service} service */
export function replicas(service) {
  if (!health().has(service.id)) return '–';
  const { running, wanted, done } = serviceHealth(service);
  return isJob(service) ? `${done}/${wanted} done` : `${running}/${wanted}`;
}

/** Whether its tasks are being moved. @param {SwarmNode} node */
export const isDraining = (node) => node.availability === 'pause' && 'skep.drain' in node.labels;

/** @param {SwarmNode} node */
export function nodeHealth(node) {
  const offline = node.manager?.reachability === 'unreachable';
  if (node.state === 'down' || node.state === 'disconnected') return { level: 'bad', text: node.state };
  if (node.held) return { level: 'warn', text: 'silent' };
  if (node.state !== 'ready') return { level: 'busy', text: node.state };
  if (offline) return { level: 'bad', text: 'unreachable for the leader' };
  if (isDraining(node)) return { level: 'off', text: 'draining' };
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
