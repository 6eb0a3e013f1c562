// What belongs to each stack, and how it is doing.

/** @import {Deployment, Service, Site} from './types.js' */

import { serviceHealth } from './health.js';
import { computed, grouped } from './swarm.js';
import { byName } from './table.js';

/**
 * Its deployments are in order, the oldest first.
 * @typedef {{id: string, name: string, services: Service[], deployments: Deployment[]}} Stack
 * @typedef {Site & {id: string, service: Service}} ServedSite
 */

/** The stack of `skep proxy enable`, and its network. */
export const PROXY = 'skep-proxy';

export const stacks = computed((tables) => {
  const groups = grouped(tables.service.values(), (service) => service.stack);
  groups.delete('');
  const deployments = grouped(tables.deployment.values(), (deployment) => deployment.stack);
  /** @param {string} name @returns {Stack} */
  const stack = (name) => ({
    id: name,
    name,
    services: (groups.get(name) ?? []).sort(byName),
    deployments: (deployments.get(name) ?? []).sort((a, b) => a.number - b.number),
  });
  return [...new Set([...groups.keys(), ...deployments.keys()])].map(stack).sort(byName);
});

/** The oldest first. @param {string} stack */
export const deploymentsOf = (stack) => stacks().find(({ name }) => name === stack)?.deployments ?? [];

/** Whether the last deployment of the stack has failed. @param {string} stack */
export const hasFailedDeployment = (stack) => deploymentsOf(stack).at(-1)?.state === 'failed';

export const isUnfinished = (/** @type {Deployment} */ { state }) => state === 'queued' || state === 'started';

const verdicts = computed((tables) => new Map(tables.stackhealth.get('all')?.map((row) => [row.name, row])));

/** @param {Stack} stack */
export function stackHealth({ name }) {
  const { level = 'off', text = 'not checked' } = verdicts().get(name) ?? {};
  return { level, text };
}

/** @param {Service[]} services @returns {ServedSite[]} */
export const sitesOf = (services) =>
  services.flatMap((service) =>
    serviceHealth(service).sites.map((site) => ({ ...site, id: `${service.id} ${site.name}${site.path}`, service })),
  );

/**
 * The volumes that these services use.
 * @template {{services: string[]}} T
 * @param {T[] | undefined} volumes
 * @param {Service[]} services
 */
export function usedBy(volumes, services) {
  const names = new Set(services.map(({ name }) => name));
  return (volumes ?? []).filter((volume) => volume.services.some((name) => names.has(name)));
}

/** The name that a service has in its Compose file. @param {Service} service */
export const nameInFile = ({ name, stack }) =>
  stack && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
