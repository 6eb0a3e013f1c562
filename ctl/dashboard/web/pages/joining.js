// The machines that are joining the swarm or becoming managers, each with its steps.

/** @import {SwarmNode} from '../types.js' */

import { h } from '../dom.js';
import { linkTo, section, status } from '../parts.js';
import { computed } from '../swarm.js';
import { number } from '../words.js';

const SHOWN_MAX = 10;

/** The IDs of the nodes that had joined when the page was loaded. A quick join of another stays in view. @type {Set<string> | undefined} */
let settled;

/** Each step, and whether it is done. @param {SwarmNode} node @returns {[string, boolean][]} */
function steps({ role, name, manager, is_certified: isCertified }) {
  // A node reports its name with its first session.
  if (role !== 'manager')
    return [
      ['Certificate', isCertified || Boolean(name)],
      ['Connected', Boolean(name)],
    ];
  // The leader adds a member after its health check, and lets it vote when it has caught up.
  return [
    ['Certificate', isCertified || Boolean(manager)],
    ['Health check', Boolean(manager)],
    ['Catching up', Boolean(manager?.votes)],
    ['Voting', Boolean(manager?.votes)],
  ];
}

const hasJoined = (/** @type {SwarmNode} */ node) => steps(node).every(([, isDone]) => isDone);

/** @param {SwarmNode} node */
function stepList(node) {
  const current = steps(node).findIndex(([, isDone]) => !isDone);
  const items = steps(node).map(([name, isDone], index) => {
    const [level, state] = isDone ? ['ok', 'done'] : index === current ? ['busy', 'in progress'] : ['off', 'waits'];
    return h('li', null, status(level, name), h('span.unseen', null, `: ${state}`));
  });
  return h('ol.steps', null, items);
}

const joiners = computed((tables) => {
  // Without the raft group, every manager would seem to be joining.
  if (!tables.manager.size || !tables.node.size) return [];
  const nodes = [...tables.node.values()];
  const known = (settled ??= new Set(tables.node.keys()));
  for (const node of nodes) if (!hasJoined(node)) known.delete(node.id);
  const isNew = (/** @type {SwarmNode} */ node) => !known.has(node.id) && node.state !== 'down';
  return nodes.filter((node) => isNew(node) || !hasJoined(node)).sort((a, b) => b.created - a.created);
});

/** @param {string} [id] of the only node to show */
export function joiningSection(id) {
  const nodes = joiners().filter((node) => !id || node.id === id);
  if (!nodes.length) return null;
  const lines = nodes
    .slice(0, SHOWN_MAX)
    .map((node) => h('li', { key: node.id }, linkTo('node', node.id), stepList(node)));
  const more = nodes.length > SHOWN_MAX && `${SHOWN_MAX} of ${number(nodes.length)}`;
  return section('Joining', more, h('ul.lines', null, lines));
}
