// The actions of users.

/** @import {Action} from './action.js' */

import { path } from '../route.js';
import { option, mayChange } from './action.js';

const ROLES = ['discovery', 'viewer', 'log-reader', 'debugger', 'operator', 'deployer', 'admin'];

/** @param {Action[]} actions */
const forAdministrators = (actions) => (mayChange('administer') ? actions : []);

export const newUserActions = () =>
  forAdministrators([
    {
      name: 'Create user',
      title: 'Create a user',
      fields: [{ name: 'name', label: 'Name', type: 'text', value: '' }],
      words: ({ name }) => ['user', 'create', name],
      next: ({ name }) => path('users', name),
    },
  ]);

/** @param {string} user @param {boolean} isLocal */
export function userActions(user, isLocal) {
  /** @type {Action} */
  const token = {
    name: 'Create token',
    title: `Create a token for ${user}`,
    note: 'It is shown only once.',
    showsOutput: true,
    fields: [
      { name: 'days', label: 'Days until it expires', type: 'number', value: '90' },
      { name: 'description', label: 'Description', type: 'text', value: '', optional: true },
    ],
    words: ({ days, description }) => [
      'user',
      'token',
      `--expires=${24 * Number(days)}h`,
      ...option('description', description),
      user,
    ],
  };
  return forAdministrators([
    {
      name: 'Grant role',
      title: `Grant a role to ${user}`,
      fields: [
        { name: 'role', label: 'Role', type: 'select', value: 'viewer', options: ROLES },
        { name: 'stack', label: 'Stack', hint: 'empty for all stacks', type: 'text', value: '', optional: true },
      ],
      words: ({ role, stack }) => ['user', 'grant', ...option('stack', stack), user, role],
    },
    ...(isLocal ? [token] : []),
    {
      name: 'Remove',
      title: `Remove user ${user}`,
      destroys: 'Its roles, tokens and sessions end at once.',
      words: () => ['user', 'rm', user],
      next: () => path('users'),
    },
  ]);
}

/** @param {string} user @param {string} what @param {string[]} words that select it */
export const revokeActions = (user, what, words) =>
  forAdministrators([
    {
      name: 'Revoke',
      title: `Revoke ${what} of ${user}`,
      destroys: 'It ends at once.',
      words: () => ['user', 'revoke', user, ...words],
    },
  ]);
