// The actions of stacks.

/** @import {Action} from './action.js' */

import { base64 } from '../files.js';
import { canaryStep } from '../health.js';
import { path } from '../route.js';
import { may } from '../session.js';
import { swarm } from '../swarm.js';
import { deploysSomewhere, flag, offered, stackField, takesChanges } from './action.js';
import { canaryActions } from './services.js';

/** As `docker login` names it. */
const DOCKER_HUB = 'https://index.docker.io/v1/';

/** @param {string} [name] of the stack; without it, the window asks @returns {Action[]} */
export function deployActions(name) {
  if (name ? !takesChanges('deploy', name) : !deploysSomewhere()) return [];
  const more = { value: '', optional: true, group: 'Variables and other files' };
  const login = { value: '', optional: true, group: 'Login for a private registry' };
  return [
    {
      name: 'Deploy',
      title: name ? `Deploy stack ${name}` : 'Deploy a stack',
      fields: [
        ...(name ? [] : [stackField()]),
        { name: 'compose', label: 'Compose file', type: 'document', value: '' },
        { name: 'prune', label: 'Remove services that are not in the file', type: 'checkbox', value: '' },
        { ...more, name: 'env', label: 'Variables', hint: 'as in .env', type: 'document' },
        { ...more, name: 'others', label: 'Files that it names', hint: 'configs, secrets, env_file', type: 'files' },
        { ...login, name: 'registry', label: 'Registry', hint: 'such as ghcr.io; empty for Docker Hub', type: 'text' },
        { ...login, name: 'username', label: 'User', type: 'text' },
        { ...login, name: 'password', label: 'Password', type: 'password' },
      ],
      words: ({ stack, prune, password }) => [
        'stack',
        'deploy',
        '--detach',
        '--compose-file=compose.yaml',
        ...flag('prune', prune),
        ...flag('with-registry-auth', password),
        name ?? stack,
      ],
      files: ({ compose, env, registry, username, password }) => ({
        'compose.yaml': compose,
        ...(env && { '.env': env }),
        ...(password && {
          'registry login': JSON.stringify({ [registry || DOCKER_HUB]: { auth: base64(`${username}:${password}`) } }),
        }),
      }),
      next: ({ stack }) => path('stacks', name ?? stack),
    },
  ];
}

/** @param {string} name @returns {Action[]} */
export function stackActions(name) {
  if (!takesChanges('operate', name) || !/^[A-Za-z0-9][A-Za-z0-9_.-]*$/.test(name)) return [];
  const hasCanaries = [...swarm.tables.service.values()].some(
    (service) => service.stack === name && canaryStep(service),
  );
  const hasEarlier = [...swarm.tables.deployment.values()].some(({ stack, number }) => stack === name && number > 1);
  return offered(
    [
      ...(hasCanaries ? canaryActions('stack', name, `stack ${name}`) : []),
      ...deployActions(name),
      ...(hasEarlier
        ? [
            {
              name: 'Roll back',
              title: `Roll stack ${name} back`,
              note: 'All its services return to the last successful deployment with different content.',
              words: () => ['stack', 'rollback', '--detach', name],
            },
          ]
        : []),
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
      note: 'All its services, secrets and configs get the content of that deployment.',
      words: () => ['stack', 'rollback', '--detach', `--to=${number}`, stack],
    },
  ];
}
