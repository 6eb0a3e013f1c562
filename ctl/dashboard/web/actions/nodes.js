// The actions of nodes.

/** @import {SwarmNode} from '../types.js' */
/** @import {Action} from './action.js' */

import { isDraining, quorum, takesTasks } from '../health.js';
import { swarm } from '../swarm.js';
import { called, editable, flag, pairChanges, takesChanges } from './action.js';

/** @param {SwarmNode} node @returns {Action[]} */
export function nodeActions(node) {
  if (!takesChanges('administer')) return [];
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
  if (node.state === 'ready' && node.daemon) {
    actions.push({
      name: 'Reboot',
      title: `Reboot ${node.name}`,
      destroys: 'Its tasks move first. Those that cannot, such as a database, are down until it is back.',
      words: () => ['node', 'reboot', '--detach', name],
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

/** @param {SwarmNode} node */
const hasOthers = (node) => [...swarm.tables.node.values()].some((other) => other !== node && takesTasks(other));

/** Whether a majority is left without it. @param {SwarmNode} node */
function mayDemote(node) {
  const { managers, reachable } = quorum();
  const left = reachable - (node.manager?.reachability === 'reachable' ? 1 : 0);
  return managers.length > 1 && left >= Math.floor((managers.length - 1) / 2) + 1;
}
