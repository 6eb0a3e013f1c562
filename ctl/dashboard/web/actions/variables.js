// The actions for the stored variables of a stack.

/** @import {Action, Field} from './action.js' */

import { mayChange } from './action.js';

const NOTE = 'Services get it with the next deployment, also from Edit. The value is not shown again.';

/** @type {Field} */
const NAME = { name: 'name', label: 'Name', hint: 'such as DB_PASSWORD', type: 'text', value: '' };
/** @type {Field} */
const VALUE = { name: 'value', label: 'Value', type: 'password', value: '' };

/** The value may be a secret, so it is sent as a file and is no part of the command. @param {string} stack @returns {Action[]} */
export function newVariableActions(stack) {
  if (!mayChange('deploy', stack)) return [];
  return [
    {
      name: 'Add variable',
      title: `Store a variable for ${stack}`,
      note: NOTE,
      fields: [NAME, { ...VALUE, hint: 'empty for a random password', optional: true }],
      words: ({ name, value }) => ['env', 'set', `--project-name=${stack}`, ...(value ? [] : ['--generate']), name],
      files: ({ value }) => ({ '-': `${value}\n` }),
      showsOutput: true,
    },
  ];
}

/** @param {string} stack @param {string} name @returns {Action[]} */
export function variableActions(stack, name) {
  if (!mayChange('deploy', stack)) return [];
  return [
    {
      name: 'Change',
      title: `Change the value of ${name}`,
      note: NOTE,
      fields: [VALUE],
      words: () => ['env', 'set', `--project-name=${stack}`, name],
      files: ({ value }) => ({ '-': `${value}\n` }),
    },
    {
      name: 'Remove',
      title: `Remove variable ${name}`,
      destroys: 'Its value is lost. Services keep it until the next deployment.',
      words: () => ['env', 'rm', `--project-name=${stack}`, name],
    },
  ];
}
