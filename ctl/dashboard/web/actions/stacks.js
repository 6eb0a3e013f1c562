// The actions of stacks.

/** @import {Service} from '../types.js' */
/** @import {Action} from './action.js' */

import { canaryStep } from '../health.js';
import { may } from '../session.js';
import { nameInFile } from '../stacks.js';
import { swarm } from '../swarm.js';
import { offered, mayChange } from './action.js';
import { openEditor } from './editor.js';
import { openRollback } from './rollback.js';
import { canaryActions } from './services.js';

/** `skep stop` refuses a global service, so the others are then named. @param {string} name @param {Service[]} services @returns {Action} */
function stopAction(name, services) {
  const staying = services.filter(({ mode, scheduled }) => mode === 'global' || scheduled).map(nameInFile);
  const hasGlobal = services.some(({ mode }) => mode === 'global');
  const named = hasGlobal ? services.filter(({ mode }) => mode === 'replicated').map(nameInFile) : [];
  return {
    name: 'Stop',
    title: `Stop ${name}`,
    note: staying.length
      ? `Global services and schedules cannot be stopped, so these keep running: ${staying.join(', ')}.`
      : '',
    destroys: `Its ${staying.length ? 'other ' : ''}services are down until you start them. Their data stays.`,
    words: () => ['stop', '--detach', `--project-name=${name}`, ...named],
  };
}

/** @param {string} name @returns {Action[]} */
export function stackActions(name) {
  if (!mayChange('operate', name) || !/^[A-Za-z0-9][A-Za-z0-9_.-]*$/.test(name)) return [];
  const services = [...swarm.tables.service.values()].filter(({ stack }) => stack === name);
  const hasCanaries = services.some(canaryStep);
  const hasEarlier = [...swarm.tables.deployment.values()].some(({ stack, number }) => stack === name && number > 1);
  const replicated = services.filter(({ mode }) => mode === 'replicated');
  const start = { name: 'Start', title: `Start ${name}`, words: () => ['start', '--detach', `--project-name=${name}`] };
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
      ...(replicated.some(({ replicas }) => replicas) ? [stopAction(name, services)] : []),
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
