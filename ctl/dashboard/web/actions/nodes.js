// The actions of nodes.

/** @import {SwarmNode} from '../types.js' */
/** @import {Action} from './action.js' */

import { isDraining, otherManagers, takesTasks } from '../health.js';
import { path } from '../route.js';
import { swarm } from '../swarm.js';
import { called, editable, flag, pairChanges, mayChange } from './action.js';

/** @param {SwarmNode} node @returns {Action[]} */
export function nodeActions(node) {
  if (!mayChange('administer')) return [];
  const name = called(swarm.tables.node.values(), node);
  const before = editable(Object.entries(node.labels).map((pair) => pair.join('=')));
  /** @type {Action[]} */
  const actions = [
    {
      name: 'Edit labels',
      title: `Edit the labels of ${node.name}`,
      note: 'Tasks whose constraints no longer match leave the node.',
      fields: [
        {
          name: 'labels',
          label: 'Labels',
          hint: 'NAME=VALUE on each line',
          type: 'lines',
          value: before,
          optional: true,
        },
      ],
      words: ({ labels }) => ['node', 'update', ...pairChanges('label', before, labels), name],
    },
  ];
  if (node.availability !== 'active') {
    actions.push({
      name: 'Activate',
      title: `Activate ${node.name}`,
      note: 'It accepts new tasks. Tasks on other nodes do not move.',
      words: () => ['node', 'activate', name],
    });
  }
  if (node.availability !== 'drain' && !isDraining(node)) {
    actions.push({
      name: 'Drain',
      title: `Drain ${node.name}`,
      note: 'Its tasks move to other nodes, as the update settings of their services allow.',
      destroys: hasOthers(node) ? '' : 'No other node takes tasks. The drain cannot finish, and nothing new starts.',
      fields: [{ name: 'volumes', label: 'Move their volumes too', type: 'checkbox', value: '' }],
      words: ({ volumes }) => ['node', 'drain', '--detach', ...flag('move-volumes', volumes), name],
    });
  }
  return [...actions, reboot(node, name), ...roleActions(node, name), removal(node, name)];
}

/** @param {SwarmNode} node */
const hasOthers = (node) => [...swarm.tables.node.values()].some((other) => other !== node && takesTasks(other));

/** The first reason that applies. @param {[unknown, string][]} reasons */
const firstOf = (reasons) => reasons.find(([applies]) => applies)?.[1];

const NOT_READY = 'The node is not ready. First start its machine.';

/** @param {SwarmNode} node @param {string} name @returns {Action} */
const reboot = (node, name) => ({
  name: 'Reboot',
  title: `Reboot ${node.name}`,
  destroys: 'Its tasks move first. Those that cannot, such as a database, are down until it is back.',
  obstacle: firstOf([
    [node.is_simulated, 'The node is simulated, and has no machine to reboot.'],
    [node.state !== 'ready', NOT_READY],
    [!node.daemon, 'Skep reboots only machines that run both skepd and a Docker Engine.'],
  ]),
  words: () => ['node', 'reboot', '--detach', name],
});

/** @param {SwarmNode} node @param {string} name @returns {Action[]} */
function roleActions({ id, name: shown, role, state, manager, daemon, is_simulated: isSimulated }, name) {
  if (role === 'worker') {
    const obstacle = firstOf([
      [isSimulated && !daemon, "The node is simulated, and cannot become a manager. 'skepd dev add' adds a real one."],
      [state !== 'ready', NOT_READY],
    ]);
    return [
      { name: 'Promote', title: `Promote ${shown} to a manager`, obstacle, words: () => ['node', 'promote', name] },
    ];
  }

  const isOwn = id === swarm.tables.daemon.get('status')?.node;
  return [
    {
      name: 'Make leader',
      title: `Transfer leadership to ${shown}`,
      obstacle: firstOf([
        [manager?.leader, 'It is the leader already.'],
        [!manager?.votes, 'It does not vote yet.'],
        [manager?.level === 'bad', 'The manager is not working. First start it.'],
      ]),
      words: () => ['raft', 'transfer', name],
    },
    {
      name: 'Demote',
      title: `Demote ${shown} to a worker`,
      destroys: isOwn
        ? `This dashboard runs on it, and no longer shows the swarm afterwards. Run skep dashboard on another manager: ${otherManagers()}.`
        : '',
      obstacle: manager?.must_stay,
      words: () => ['node', 'demote', name],
    },
  ];
}

/** @param {SwarmNode} node @param {string} name @returns {Action} */
const removal = (node, name) => ({
  name: 'Remove',
  title: `Remove ${node.name}`,
  destroys: 'The node can rejoin only with a join token.',
  obstacle: firstOf([
    [node.role === 'manager' || node.manager, 'It is a manager. First demote it.'],
    [node.state === 'ready', "It is still connected. First run 'skep swarm leave' on it, or shut it down."],
  ]),
  words: () => ['node', 'rm', name],
  next: () => path('nodes'),
});

/** The token is read only when the button is pressed, and the audit log records that. @returns {Action[]} */
export function addMachineActions() {
  if (!mayChange('administer')) return [];
  const role = swarm.tables.manager.size < 3 ? 'manager' : 'worker';
  return [
    {
      name: 'Add a machine',
      title: 'Add a machine',
      note: `From a laptop, 'skep node add ssh://USER@HOST' installs and joins it. By hand, install Docker and Skep on it, press
        the button below, and run the 'skep swarm join' that then appears there as root. Between all machines, open the ports
        2377/tcp, 7946/tcp, 7946/udp and 4789/udp, and IP protocol 50 for encrypted networks. Whoever has the command can join,
        so the audit log records that you have seen it.`,
      fields: [
        {
          name: 'role',
          label: 'Role',
          hint: 'three managers survive the loss of one',
          type: 'select',
          options: ['manager', 'worker'],
          value: role,
        },
      ],
      submit: 'Show the join command',
      showsOutput: true,
      words: (values) => ['swarm', 'join-token', values.role],
      next: () => path('nodes'),
    },
  ];
}
