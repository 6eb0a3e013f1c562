// The actions of services.

/** @import {Service} from '../types.js' */
/** @import {Action} from './action.js' */

import { canaryStep, isScheduled } from '../health.js';
import { hasFailedDeployment } from '../stacks.js';
import { swarm, tasksOfService } from '../swarm.js';
import { RUNNING } from '../words.js';
import { called, editable, mayDeploy, offered, option, pairChanges, mayChange } from './action.js';

/** @param {Service} service */
export const serviceCalled = (service) => called(swarm.tables.service.values(), service);

/** @param {Service} service @returns {Action[]} */
export function serviceActions(service) {
  if (!mayChange('operate', service.stack)) return [];
  const name = serviceCalled(service);
  /** @type {Action[]} */
  const actions = canaryStep(service) ? canaryActions('service', name, service.name) : [];
  if (isScheduled(service)) {
    actions.push({
      name: 'Run now',
      title: `Run ${service.name} now`,
      words: () => ['service', 'run', '--detach', name],
    });
  }
  const isPinned = swarm.tables.volume
    .get('all')
    ?.some((volume) => volume.is_pinned && volume.services.includes(service.name));
  const hasStickyLabel = 'skep.sticky' in service.labels;
  if (service.mode === 'replicated' && service.has_local_data && !isPinned && !hasStickyLabel) {
    actions.push({
      name: 'Make sticky',
      title: `Keep ${service.name} with its data`,
      note:
        'Its tasks stay on their nodes, and wait if one is down.' +
        (service.stack && " Also add the label skep.sticky=true to the stack's file."),
      words: () => ['service', 'update', '--detach', '--sticky=true', name],
    });
  }
  if (
    (hasStickyLabel || !isPinned) &&
    tasksOfService(service.id).some(
      (task) => task.state < RUNNING && !task.node && task.message?.includes('has its data'),
    )
  ) {
    actions.push({
      name: 'Release',
      title: `Release the waiting slots of ${service.name}`,
      destroys: 'Its waiting tasks start on other nodes, without their data.',
      words: () => ['service', 'release', name],
    });
  }
  if (service.mode === 'replicated' && !service.labels['skep.autoscale.max'] && !isScheduled(service)) {
    actions.push({
      name: 'Scale',
      title: `Scale ${service.name}`,
      note: service.has_local_data
        ? 'It keeps data on its nodes. A new replica starts without that data, or shares it with another.'
        : '',
      fields: [
        {
          name: 'replicas',
          label: 'Replicas',
          type: 'number',
          value: String(service.replicas),
        },
      ],
      words: ({ replicas }) => ['service', 'scale', '--detach', `${name}=${replicas}`],
    });
  }
  actions.push({
    name: 'Update',
    title: `Update ${service.name}`,
    fields: [
      { name: 'image', label: 'Image', type: 'text', value: service.image },
      { name: 'pull', label: 'Look for a newer image with the same tag', type: 'checkbox', value: '' },
    ],
    note: updateNote(service),
    // The field has no digest, so an unchanged one is not sent.
    words: ({ image, pull }) => [
      'service',
      'update',
      '--detach',
      ...option('image', pull || image !== service.image ? image : ''),
      name,
    ],
  });
  const words = () => ['service', 'update', '--detach', '--force', name];
  if (isOneOffJob(service)) {
    actions.push({ name: 'Run again', title: `Run ${service.name} again`, words });
  } else if (!isScheduled(service) && service.replicas !== 0) {
    actions.push({
      name: 'Restart',
      title: `Restart ${service.name}`,
      note: 'All its tasks are replaced in a rolling update.',
      words,
    });
  }
  if (service.has_previous) {
    actions.push({
      name: 'Roll back',
      title: `Roll ${service.name} back`,
      note: `It gets the settings from before its last update. ${effect(service)}`,
      warns: () =>
        hasFailedDeployment(service.stack)
          ? `The last deployment of stack ${service.stack} has failed. To undo all of it, roll back on the page of the stack.`
          : '',
      words: () => ['service', 'rollback', '--detach', name],
    });
  }
  actions.push({
    name: 'Remove',
    title: `Remove ${service.name}`,
    destroys: 'The service and all its containers are removed.',
    words: () => ['service', 'rm', name],
  });
  return offered(actions, mayDeploy(service));
}

/**
 * @param {'service' | 'stack'} kind
 * @param {string} name for the command
 * @param {string} shown
 * @returns {Action[]}
 */
export const canaryActions = (kind, name, shown) => [
  {
    name: 'Promote',
    title: `Promote the canaries of ${shown}`,
    note: 'The update continues with its next step, or with all tasks.',

    words: () => [kind, 'promote', '--detach', name],
  },
  {
    name: 'Abort',
    title: `Abort the canaries of ${shown}`,
    note:
      'They return to the stable settings at once.' +
      (kind === 'stack' ? ' If a deployment has started them, all of it is undone.' : ''),
    words: () => [kind, 'abort', '--detach', name],
  },
];

/** @param {Service} service @param {number} number @returns {Action[]} */
export function revisionActions(service, number) {
  if (!mayChange('operate', service.stack)) return [];
  return [
    {
      name: 'Roll back to it',
      title: `Roll ${service.name} back to revision ${number}`,
      note: 'It gets the settings of that revision, and keeps its number of replicas.',
      words: () => ['service', 'rollback', '--detach', `--to=${number}`, serviceCalled(service)],
    },
  ];
}

/** @returns {Action[]} */
export function generalActions() {
  if (!mayChange('administer')) return [];
  return [
    {
      name: 'Create service',
      title: 'Create a service',
      fields: [
        { name: 'name', label: 'Name', type: 'text', value: '' },
        { name: 'image', label: 'Image', type: 'text', value: '', hint: 'such as nginx:1.27' },
        { name: 'replicas', label: 'Replicas', type: 'number', value: '1' },
        { name: 'publish', label: 'Publish', type: 'text', value: '', optional: true, hint: 'such as 8080:80' },
      ],
      words: ({ name, image, replicas, publish }) => [
        'service',
        'create',
        '--detach',
        `--name=${name}`,
        `--replicas=${replicas}`,
        ...option('publish', publish),
        image,
      ],
    },
    {
      name: 'Spread tasks',
      title: 'Spread tasks evenly',
      note: 'As few tasks as possible move, as the update settings of their services allow.',
      words: () => ['service', 'rebalance', '--detach'],
    },
  ];
}

/**
 * Changes of the settings that the page of a service shows.
 * @param {Service} service
 * @param {any} task the task template, as `skep service inspect` prints it
 * @returns {{variables?: Action, limits?: Action}}
 */
export function settingActions(service, task) {
  if (!mayChange('deploy', service.stack) || !mayDeploy(service)) return {};
  const update = (/** @type {string[]} */ options) => [
    'service',
    'update',
    '--detach',
    ...options,
    serviceCalled(service),
  ];
  const note = updateNote(service);
  const before = editable(task.ContainerSpec?.Env ?? []);
  const { Limits: limit, Reservations: reserved } = task.Resources ?? {};
  const cpus = (nanos = 0) => (nanos ? String(nanos / 1e9) : '');
  const memory = (bytes = 0) => (bytes ? `${bytes / 2 ** 20}M` : '');
  const bounds = [
    { name: 'limit-cpu', label: 'CPU limit', value: cpus(limit?.NanoCPUs), hint: 'such as 0.5; empty for none' },
    { name: 'limit-memory', label: 'Memory limit', value: memory(limit?.MemoryBytes), hint: 'such as 512M' },
    { name: 'reserve-cpu', label: 'CPU reserved', value: cpus(reserved?.NanoCPUs) },
    { name: 'reserve-memory', label: 'Memory reserved', value: memory(reserved?.MemoryBytes) },
  ];
  return {
    variables: {
      name: 'Edit variables',
      title: `Edit the variables of ${service.name}`,
      note,
      fields: [
        {
          name: 'env',
          label: 'Variables',
          hint: 'NAME=VALUE on each line, without quotes; values of several lines are not shown, and stay',
          type: 'lines',
          value: before,
          optional: true,
        },
      ],
      words: ({ env }) => update(pairChanges('env', before, env)),
    },
    limits: {
      name: 'Edit limits',
      title: `Edit the limits of ${service.name}`,
      note,
      fields: bounds.map((field) => ({ ...field, type: 'text', optional: true })),
      words: (values) =>
        update(
          bounds
            .filter(({ name, value }) => values[name] !== value)
            .map(({ name }) => `--${name}=${values[name] || 0}`),
        ),
    },
  };
}

/** @param {Service} service */
const isOneOffJob = (service) => service.mode.endsWith('job') && !isScheduled(service);

/** What new settings do to its tasks. @param {Service} service */
function effect(service) {
  if (isScheduled(service)) return 'This applies from its next run.';
  return isOneOffJob(service) ? 'The job runs again.' : 'Its tasks are replaced in a rolling update.';
}

/** @param {Service} service */
const updateNote = (service) => effect(service) + (service.stack && ' The next deployment of the stack undoes this.');
