// How services and nodes are doing, as the managers have judged them, and whether that may be out of date.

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

/** Only a leader stores the state of nodes. @param {SwarmNode} node @returns {{level: string, text: string}} */
export function nodeHealth(node) {
  if (node.manager?.level === 'bad' && node.level !== 'bad') return { level: 'bad', text: 'manager not working' };
  return hasLeader() ? node : { level: 'off', text: 'not known' };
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

const hasLeader = () => Boolean(swarm.tables.raft.get('status')?.has_leader);

/** The managers that the daemon of this dashboard knows, without itself. */
export function otherManagers() {
  const named = (/** @type {{node: string, address: string}} */ { node, address }) => {
    const [name, host] = [swarm.tables.node.get(node)?.name, address.replace(/:\d+$/, '')];
    return name ? `${name} (${host})` : host;
  };
  return (swarm.tables.daemon.get('status')?.managers ?? []).map(named).sort().join(', ');
}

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
  if (daemon?.state === 'worker')
    return [
      'This machine is not a manager',
      `Showing the last known state. Run skep dashboard on a manager: ${otherManagers() || 'see skep status'}.`,
    ];
  if (daemon?.state && daemon.state !== 'active')
    return [`The daemon is ${daemon.state}`, capitalized(daemon.error) || 'See skep status on its machine.'];
  if (daemon && !swarm.tables.raft.size) return ['The manager is not responding', 'Showing the last known state.'];
  if (daemon && !hasLeader())
    return [
      'The swarm has no leader',
      'Containers keep running, but nothing can be changed. Showing the last known state.',
    ];
  return watch?.error ? ['Live updates are interrupted', `${capitalized(watch.error)}. Retrying automatically.`] : null;
}

/** The manager that leads; `undefined` if there is none. */
export const leader = () => [...swarm.tables.manager.values()].find((manager) => manager.leader);
