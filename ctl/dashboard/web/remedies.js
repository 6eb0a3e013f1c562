// Turns the actions of a finding into links and buttons, by their kind (`model/diagnosis/src/remedy.rs`).

/** @import {Action} from './actions/action.js' */
/** @import {FindingAction, Service} from './types.js' */

import { mayChange } from './actions/action.js';
import { addMachineActions } from './actions/nodes.js';
import { imageUpdateActions } from './actions/resources.js';
import { serviceActions } from './actions/services.js';
import { stackActions } from './actions/stacks.js';
import { path } from './route.js';
import { may } from './session.js';
import { hasFailedDeployment } from './stacks.js';
import { find, swarm } from './swarm.js';

/**
 * One without `href` and `action` is a command that is only shown.
 * @typedef {{name: string, href?: string, action?: Action}} Remedy
 * @typedef {(action: FindingAction) => Remedy[]} Offer
 */

/** The action of the service's page with this name, if it has one now. @param {Service} service @param {string} name @returns {Remedy[]} */
export const serviceButton = (service, name) =>
  serviceActions(service)
    .filter((action) => action.name === name)
    .map((action) => ({ name, action }));

/** @param {(service: Service) => Remedy[]} offer @returns {Offer} */
const forService =
  (offer) =>
  ({ object }) => {
    const service = object && find(swarm.tables.service, object.id || object.name);
    return service ? offer(service) : [];
  };

/** @param {string} name */
const serviceAction = (name) => forService((service) => serviceButton(service, name));

/** The action of the stack's page with this name, if it has one now. @param {string} stack @param {string} name @returns {Remedy[]} */
const stackButton = (stack, name) =>
  stackActions(stack)
    .filter((action) => action.name === name)
    .map((action) => ({ name, action }));

/** Only the rollback of the stack settles a failed deployment. @param {Service} service @returns {Remedy[]} */
function rollBack(service) {
  const ofStack = hasFailedDeployment(service.stack) ? stackButton(service.stack, 'Roll back') : [];
  return ofStack.length ? ofStack : serviceButton(service, 'Roll back');
}

/** @param {string} name @param {string} page @returns {Offer} */
const link = (name, page) => () => [{ name, href: path(page) }];

/**
 * A button for administrators that runs the action's command.
 * @param {string} name
 * @param {{destroys?: string, options?: string[]}} [more]
 * @returns {Offer}
 */
const button =
  (name, { destroys, options = [] } = {}) =>
  ({ skep_args: args }) =>
    args && mayChange('administer')
      ? [{ name, action: { name, title: name, destroys, words: () => [...args, ...options] } }]
      : [];

/** The machine whose engine or daemon an action applies to. @param {FindingAction} action */
const machine = ({ object }) =>
  [...swarm.tables.node.values()].find(({ id, daemon }) => object && [id, daemon].includes(object.id));

/** @type {Offer} */
function demoteNode(action) {
  const node = machine(action);
  return button(node ? `Demote ${node.name}` : 'Demote')(action);
}

/** @type {Offer} */
function removeNode(action) {
  const node = machine(action);
  if (node?.role === 'manager') return [];
  const whose = node?.id === action.object?.id ? '' : 'skepd of ';
  const name = node ? `Remove ${whose}${node.name}` : 'Remove';
  return button(name, { destroys: 'The node can rejoin only with a join token.' })(action);
}

/** @type {Map<string, Offer>} */
const OFFERS = new Map(
  Object.entries(
    /** @type {Record<string, Offer>} */ ({
      'show-service': forService(({ id }) => [{ name: 'Show service', href: path('services', id) }]),
      'show-logs': forService(({ id, stack }) =>
        may('logs', stack) ? [{ name: 'Logs', href: path('logs', '', { service: id }) }] : [],
      ),
      'roll-back-service': forService(rollBack),
      'show-stack': ({ object }) =>
        object ? [{ name: 'Show stack', href: path('stacks', object.name) }, ...stackButton(object.name, 'Edit')] : [],
      'roll-back-stack': ({ object }) => (object ? stackButton(object.name, 'Roll back') : []),
      'promote-canary': serviceAction('Promote'),
      'abort-canary': serviceAction('Abort'),
      'restart-service': serviceAction('Restart'),
      'make-sticky': serviceAction('Make sticky'),
      'list-services': link('Services', 'services'),
      'list-nodes': link('Nodes', 'nodes'),
      'list-networks': link('Networks', 'networks'),
      'list-volumes': link('Volumes', 'volumes'),
      'show-managers': link('Managers', 'managers'),
      'show-backups': link('Backups', 'backups'),
      'manage-users': link('Users', 'users'),
      'add-manager': () => addMachineActions().map((action) => ({ name: action.name, action })),
      'demote-node': demoteNode,
      'remove-node': removeNode,
      // A manager that was demoted can be removed without force.
      'force-remove-node': () => [],
      'prune-node': button('Remove old images'),
      'reboot-node': button('Restart in turn', { options: ['--detach'] }),
      'cancel-reboots': button('Cancel the reboots'),
      'update-image': ({ object }) => imageUpdateActions(object?.name).map((action) => ({ name: action.name, action })),
      'update-node': button('Update node'),
      'enable-image-cleanup': button('Turn on image cleanup'),
      'replace-lost-tasks': button('Replace their tasks', {
        destroys: 'The old tasks may still run on the silent nodes.',
      }),
      'pin-volume': button('Pin this copy too'),
      'cancel-volume-operation': button('Stop the operation'),
      'run-backup': button('Run now', { options: ['--detach'] }),
      'renew-certificate': button('Renew', { options: ['--detach'] }),
    }),
  ),
);

/** The remedy for an action; none if this session may not use it. Other kinds are shown as a command. @type {Offer} */
export const remedy = (action) => OFFERS.get(action.kind)?.(action) ?? [{ name: action.line }];
