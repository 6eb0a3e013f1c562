// What can be done with an object, as commands of `skep`. What the managers would refuse is not offered.

/** @import {Named, Network, Service, SwarmNode} from './types.js' */

import { canaryStep, isScheduled, quorum, serviceHealth } from './health.js';
import { connection } from './live.js';
import { access, may } from './session.js';
import { swarm } from './swarm.js';

/**
 * A value that a person enters; `type` is that of the field.
 * @typedef {{name: string, label: string, type: string, value: string, optional?: boolean, hint?: string}} Field
 *
 * `destroys` says what is lost, and `note` what happens otherwise.
 * @typedef {{name: string, title: string, fields?: Field[], words: (values: Record<string, string>) => string[],
 *   destroys?: string, note?: string}} Action
 */

/**
 * Whether the swarm takes changes from this page that need this permission.
 * @param {string} permission
 * @param {string} [stack]
 */
const takesChanges = (permission, stack) =>
  may(permission, stack) &&
  !access.readOnly &&
  connection.state === 'live' &&
  Boolean(swarm.tables.raft.get('status')?.leader);

/** Only administrators change what is in no stack. @param {Named} object */
const mayDeploy = (object) => may(object.stack ? 'deploy' : 'administer', object.stack);

/** Operators are not offered what needs a deployer. @param {Action[]} actions @param {boolean} isDeployer */
const offered = (actions, isDeployer) =>
  actions.filter((action) => isDeployer || !['Update', 'Release', 'Remove'].includes(action.name));

/**
 * How a command names an object: by its name if that is unmistakable, else by its ID.
 * @param {Iterable<Named>} all
 * @param {Named} object
 */
function called(all, object) {
  let same = 0;
  for (const other of all) if (other.name === object.name || other.id.startsWith(object.name)) same += 1;
  return same === 1 && /^[A-Za-z0-9_][A-Za-z0-9_.-]*$/.test(object.name) ? object.name : object.id;
}

/** @param {Service} service */
export const serviceCalled = (service) => called(swarm.tables.service.values(), service);

/** @param {Service} service @returns {Action[]} */
export function serviceActions(service) {
  if (!takesChanges('operate', service.stack)) return [];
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
  if (serviceHealth(service).current.some((task) => !task.node && task.message?.includes('has its data'))) {
    actions.push({
      name: 'Release',
      title: `Release the waiting slots of ${service.name}`,
      destroys: 'Its waiting tasks start on other nodes, without their data.',
      words: () => ['service', 'release', name],
    });
  }
  if (service.mode === 'replicated') {
    actions.push({
      name: 'Scale',
      title: `Scale ${service.name}`,
      fields: [
        {
          name: 'replicas',
          label: 'Replicas',
          type: 'number',
          value: String(service.replicas === 1 ? 2 : service.replicas),
        },
      ],
      words: ({ replicas }) => ['service', 'scale', '--detach', `${name}=${replicas}`],
    });
  }
  actions.push({
    name: 'Update',
    title: `Update ${service.name}`,
    fields: [{ name: 'image', label: 'Image', type: 'text', value: service.image }],
    note: 'Its tasks are replaced in a rolling update.',
    words: ({ image }) => ['service', 'update', '--detach', `--image=${image}`, name],
  });
  actions.push({
    name: 'Restart',
    title: `Restart ${service.name}`,
    note: 'All its tasks are replaced in a rolling update.',
    words: () => ['service', 'update', '--detach', '--force', name],
  });
  if (service.has_previous) {
    actions.push({
      name: 'Roll back',
      title: `Roll ${service.name} back`,
      note: 'It gets the settings from before its last update.',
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
const canaryActions = (kind, name, shown) => [
  {
    name: 'Promote',
    title: `Promote the canaries of ${shown}`,
    note: 'The update continues with its next step, or with all tasks.',
    words: () => [kind, 'promote', '--detach', name],
  },
  {
    name: 'Abort',
    title: `Abort the canaries of ${shown}`,
    note: 'They return to the stable settings at once.',
    words: () => [kind, 'abort', '--detach', name],
  },
];

/** @param {Service} service @param {number} number @returns {Action[]} */
export function revisionActions(service, number) {
  if (!takesChanges('operate', service.stack)) return [];
  return [
    {
      name: 'Roll back to it',
      title: `Roll ${service.name} back to revision ${number}`,
      note: 'It gets the settings of that revision, and keeps its number of replicas.',
      words: () => ['service', 'rollback', '--detach', `--to=${number}`, serviceCalled(service)],
    },
  ];
}

/** @param {SwarmNode} node @returns {Action[]} */
export function nodeActions(node) {
  if (!takesChanges('administer')) return [];
  const name = called(swarm.tables.node.values(), node);
  /** @type {Action[]} */
  const actions = [];
  if (node.availability !== 'active') {
    actions.push({
      name: 'Activate',
      title: `Activate ${node.name}`,
      note: 'It accepts new tasks. Tasks on other nodes do not move.',
      words: () => ['node', 'activate', name],
    });
  }
  if (node.availability !== 'drain') {
    actions.push({
      name: 'Drain',
      title: `Drain ${node.name}`,
      note: 'Its tasks move to other nodes, as the update settings of their services allow.',
      words: () => ['node', 'drain', '--detach', name],
    });
  }
  if (node.role === 'worker' && node.state === 'ready') {
    actions.push({
      name: 'Promote',
      title: `Promote ${node.name} to a manager`,
      words: () => ['node', 'promote', name],
    });
  }
  if (node.role === 'manager' && mayDemote(node)) {
    actions.push({ name: 'Demote', title: `Demote ${node.name} to a worker`, words: () => ['node', 'demote', name] });
  }
  if (node.manager?.reachability === 'reachable' && !node.manager.leader) {
    actions.push({
      name: 'Make leader',
      title: `Transfer leadership to ${node.name}`,
      words: () => ['raft', 'transfer', name],
    });
  }
  if (node.state === 'down' && node.role === 'worker' && !node.manager) {
    actions.push({
      name: 'Remove',
      title: `Remove ${node.name}`,
      destroys: 'The node can rejoin only with a join token.',
      words: () => ['node', 'rm', name],
    });
  }
  return actions;
}

/** Whether a majority is left without it. @param {SwarmNode} node */
function mayDemote(node) {
  const { managers, reachable } = quorum();
  const left = reachable - (node.manager?.reachability === 'reachable' ? 1 : 0);
  return managers.length > 1 && left >= Math.floor((managers.length - 1) / 2) + 1;
}

/**
 * @param {'secret' | 'config'} kind
 * @param {Named} object
 * @returns {Action[]}
 */
export function payloadActions(kind, object) {
  if (!takesChanges('deploy', object.stack) || !mayDeploy(object) || usersOf(kind, object.id).length) return [];
  const name = called(swarm.tables[kind].values(), object);
  return [
    {
      name: 'Remove',
      title: `Remove ${kind} ${object.name}`,
      destroys: 'Its content is lost.',
      words: () => [kind, 'rm', name],
    },
  ];
}

/**
 * The services that use a network, secret or config.
 * @param {'network' | 'secret' | 'config'} kind
 * @param {string} id
 */
export const usersOf = (kind, id) =>
  [...swarm.tables.service.values()].filter((service) => service[/** @type {'secrets'} */ (`${kind}s`)].includes(id));

/** @param {Network} network @returns {Action[]} */
export function networkActions(network) {
  const use = swarm.tables.usage.get(network.id);
  if (
    !takesChanges('deploy', network.stack) ||
    !mayDeploy(network) ||
    usersOf('network', network.id).length ||
    use?.services ||
    use?.tasks
  )
    return [];
  const name = called(swarm.tables.network.values(), network);
  return [
    {
      name: 'Remove',
      title: `Remove network ${network.name}`,
      destroys: 'The network is removed from all nodes.',
      words: () => ['network', 'rm', name],
    },
  ];
}

/** @param {string} name @returns {Action[]} */
export function stackActions(name) {
  if (!takesChanges('operate', name) || !/^[A-Za-z0-9][A-Za-z0-9_.-]*$/.test(name)) return [];
  const hasCanaries = [...swarm.tables.service.values()].some(
    (service) => service.stack === name && canaryStep(service),
  );
  return offered(
    [
      ...(hasCanaries ? canaryActions('stack', name, `stack ${name}`) : []),
      {
        name: 'Roll back',
        title: `Roll stack ${name} back`,
        note: 'All its services return to the last successful deployment with different content.',
        words: () => ['stack', 'rollback', '--detach', name],
      },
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

/** @returns {Action[]} */
export function generalActions() {
  if (!takesChanges('administer')) return [];
  return [
    {
      name: 'Create service',
      title: 'Create a service',
      fields: [
        { name: 'name', label: 'Name', type: 'text', value: '' },
        { name: 'image', label: 'Image', type: 'text', value: '', hint: 'such as nginx:1.27' },
        { name: 'replicas', label: 'Replicas', type: 'number', value: '2' },
        { name: 'publish', label: 'Publish', type: 'text', value: '', optional: true, hint: 'such as 8080:80' },
      ],
      words: ({ name, image, replicas, publish }) => [
        'service',
        'create',
        '--detach',
        `--name=${name}`,
        `--replicas=${replicas}`,
        ...(publish ? [`--publish=${publish}`] : []),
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
