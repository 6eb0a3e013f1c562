// The actions of stacks.

/** @import {Action} from './action.js' */

import { canaryStep } from '../health.js';
import { may } from '../session.js';
import { swarm } from '../swarm.js';
import { offered, takesChanges } from './action.js';
import { openEditor } from './editor.js';
import { openRollback } from './rollback.js';
import { canaryActions } from './services.js';

/** @param {string} name @returns {Action[]} */
export function stackActions(name) {
  if (!takesChanges('operate', name) || !/^[A-Za-z0-9][A-Za-z0-9_.-]*$/.test(name)) return [];
  const hasCanaries = [...swarm.tables.service.values()].some(
    (service) => service.stack === name && canaryStep(service),
  );
  const hasEarlier = [...swarm.tables.deployment.values()].some(({ stack, number }) => stack === name && number > 1);
  const replicated = [...swarm.tables.service.values()].filter(
    ({ stack, mode }) => stack === name && mode === 'replicated',
  );
  const turn = (/** @type {string} */ verb) => () => [verb, '--detach', `--project-name=${name}`];
  const stop = {
    name: 'Stop',
    title: `Stop ${name}`,
    destroys: 'Its services are down until you start them. Their data stays.',
    words: turn('stop'),
  };
  const start = { name: 'Start', title: `Start ${name}`, words: turn('start') };
  return offered(
    [
      ...(hasCanaries ? canaryActions('stack', name, `stack ${name}`) : []),
      { name: 'Edit', title: `Edit stack ${name}`, words: () => [], prepare: () => openEditor(name) },
      ...(hasEarlier
        ? [
            {
              name: 'Roll back',
              title: `Roll stack ${name} back`,
              words: () => [],
              prepare: () => openRollback(name),
            },
          ]
        : []),
      ...(replicated.some(({ replicas }) => replicas === 0) ? [start] : []),
      ...(replicated.some(({ replicas }) => replicas) ? [stop] : []),
      {
        name: 'Remove',
        title: `Remove stack ${name}`,
        destroys: 'Its services, networks, secrets, configs and deployment history are removed.',
        words: () => ['stack', 'rm', name],
      },
    ],
    may('deploy', name),
  );
}

/** @param {string} stack @returns {Action[]} */
export function runningDeploymentActions(stack) {
  if (!stackActions(stack).length) return [];
  return [
    {
      name: 'Cancel deployment',
      title: `Cancel the deployments of stack ${stack}`,
      note: 'Services that were already updated continue with their update; the others stay as they are.',
      words: () => ['stack', 'cancel', stack],
    },
  ];
}

/** @param {string} stack @param {number} number @returns {Action[]} */
export function deploymentActions(stack, number) {
  if (!stackActions(stack).length) return [];
  return [
    {
      name: 'Roll back to it',
      title: `Roll stack ${stack} back to deployment ${number}`,
      words: () => [],
      prepare: () => openRollback(stack, number),
    },
  ];
}
