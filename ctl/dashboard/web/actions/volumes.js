// The actions of volumes.

/** @import {Volume} from '../types.js' */
/** @import {Action} from './action.js' */

import { takesTasks } from '../health.js';
import { swarm } from '../swarm.js';
import { byName } from '../table.js';
import { called, flag, mayChange } from './action.js';

/** @param {string} name @param {string} node */
const hasOtherCopy = (name, node) =>
  swarm.tables.volume
    .get('all')
    ?.some(
      (other) =>
        other.name === name && other.node_id !== node && swarm.tables.node.get(other.node_id)?.state === 'ready',
    );

/** @param {Volume} volume @returns {Action[]} */
export function volumeActions({ name, node, node_id: id, services, is_busy: isBusy, is_pinned: isPinned }) {
  if (!mayChange('administer')) return [];
  if (isBusy)
    return [
      {
        name: 'Stop',
        title: `Stop the operation on ${name}`,
        note: 'Its tasks start again where they were.',
        words: () => ['volume', 'cancel', name],
      },
    ];
  const own = swarm.tables.node.get(id);
  const on = `--node=${own ? called(swarm.tables.node.values(), own) : id}`;
  const targets = [...swarm.tables.node.values()].filter(
    (other) => other.id !== id && other.daemon && takesTasks(other),
  );
  /** @type {Action[]} */
  const actions = [];
  if (targets.length && own?.daemon && own?.state === 'ready') {
    const options = targets.sort(byName).map((target) => target.name);
    actions.push({
      name: 'Move',
      title: `Move volume ${name} from ${node}`,
      note: 'Its tasks stop for the last part of the copy. The old copy stays.',
      fields: [
        { name: 'to', label: 'To', type: 'select', value: options[0], options },
        { name: 'replace', label: 'Overwrite a volume of this name there', type: 'checkbox', value: '' },
      ],
      words: ({ to, replace }) => ['volume', 'move', '--detach', on, `--to=${to}`, ...flag('replace', replace), name],
    });
  }
  actions.push(
    isPinned
      ? {
          name: 'Unpin',
          title: `Unpin volume ${name}`,
          destroys: 'Its tasks may then start on other nodes, without its data.',
          words: () => ['volume', 'unpin', on, name],
        }
      : {
          name: 'Pin',
          title: `Pin volume ${name} on ${node}`,
          note: 'Its tasks then run only there.',
          words: () => ['volume', 'pin', on, name],
        },
  );
  if (!services.length)
    actions.push({
      name: 'Remove',
      title: `Remove volume ${name} on ${node}`,
      destroys: `Its data is lost after 7 days at the latest.${hasOtherCopy(name, id) ? '' : ' No other node that is up has this volume.'}`,
      words: () => ['volume', 'rm', on, name],
    });
  return actions;
}
