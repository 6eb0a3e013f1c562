// Turns the commands of a finding into links and buttons.

/** @import {Action} from './actions/action.js' */

import { takesChanges } from './actions/action.js';
import { serviceActions } from './actions/services.js';
import { shellLine } from './command.js';
import { path } from './route.js';
import { may } from './session.js';
import { find, swarm } from './swarm.js';

/**
 * One without `href` and `action` is a command for a machine's shell.
 * @typedef {{name: string, href?: string, action?: Action}} Remedy
 */

/** @type {Record<string, string>} */
const SERVICE_ACTIONS = { rollback: 'Roll back', promote: 'Promote', abort: 'Abort', update: 'Restart' };

/** Commands that only read, by their first words. @type {[string, string, string][]} */
const PAGES = [
  ['service ls', 'Services', 'services'],
  ['node ls', 'Nodes', 'nodes'],
  ['network ls', 'Networks', 'networks'],
  ['volume ls', 'Volumes', 'volumes'],
  ['raft status', 'Managers', 'managers'],
  ['user', 'Users', 'users'],
];

/** Commands for administrators, with what they destroy. @type {[string, string, string?][]} */
const BUTTONS = [
  ['node demote', 'Demote'],
  ['node rm', 'Remove', 'The node can rejoin only with a join token.'],
  ['node prune', 'Remove old images'],
  ['node update', 'Update node'],
  ['swarm update --image-cleanup', 'Turn on image cleanup'],
  ['swarm update --lost-nodes-at-once', 'Replace their tasks', 'The old tasks may still run on the silent nodes.'],
  ['volume pin', 'Pin this copy too'],
  ['volume cancel', 'Stop the operation'],
  ['certificate renew', 'Renew'],
];

/** The remedy for a command; none if this session may not use it. @param {string[]} command @returns {Remedy[]} */
export function remedy(command) {
  const [, group, verb] = command;
  const last = command.at(-1) ?? '';
  const service = group === 'service' && command.length > 3 && find(swarm.tables.service, last);
  if (service && verb in SERVICE_ACTIONS) {
    return serviceActions(service)
      .filter(({ name }) => name === SERVICE_ACTIONS[verb])
      .map((action) => ({ name: action.name, action }));
  }
  if (service && verb === 'logs')
    return may('logs', service.stack) ? [{ name: 'Logs', href: path('logs', '', { service: service.id }) }] : [];
  if (service) return [{ name: 'Details', href: path('services', service.id) }];

  const matches = (/** @type {[string, ...unknown[]]} */ [start]) =>
    `${command.join(' ')} `.startsWith(`skep ${start} `);
  const [page, button] = [PAGES.find(matches), BUTTONS.find(matches)];
  if (page) return [{ name: page[1], href: path(page[2]) }];
  if (!button) return [{ name: shellLine(command) }];
  // A manager that was demoted can be removed without force.
  if (!takesChanges('administer') || command.includes('--force')) return [];
  const node = [...swarm.tables.node.values()].find(({ id, daemon }) => id === last || daemon === last);
  if (verb === 'rm' && node?.role === 'manager') return [];
  const whose = verb === 'rm' && node?.id !== last ? 'skepd of ' : '';
  const name = node && ['rm', 'demote'].includes(verb) ? `${button[1]} ${whose}${node.name}` : button[1];
  const words = [...command.slice(1), ...(verb === 'renew' ? ['--detach'] : [])];
  return [{ name, action: { name, title: name, destroys: button[2], words: () => words } }];
}
