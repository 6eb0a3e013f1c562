// The actions for the receivers of notifications.

/** @import {Action} from './action.js' */

import { flag, option, mayChange } from './action.js';

const TYPES = ['', 'slack', 'discord', 'ntfy', 'email', 'json', 'heartbeat'];

/** The URL is a secret, so it is sent as a file and is no part of the command. @returns {Action[]} */
export function newReceiverActions() {
  if (!mayChange('administer')) return [];
  const texts = TYPES.map((type) => type || 'by the URL');
  return [
    {
      name: 'Add receiver',
      title: 'Add a receiver of notifications',
      note: 'It gets a test message, and is added only if it accepts that. The URL is never shown again.',
      fields: [
        { name: 'name', label: 'Name', hint: 'such as phone', type: 'text', value: '' },
        {
          name: 'url',
          label: 'URL',
          hint: 'of a webhook, an ntfy topic, or smtp://…?to=…',
          type: 'password',
          value: '',
        },
        {
          name: 'type',
          label: 'Type',
          type: 'select',
          value: '',
          optional: true,
          options: TYPES,
          texts,
          flag: '--type',
        },
        { name: 'problems', label: 'Send only problems, and no warnings', type: 'checkbox', value: '' },
        { name: 'untested', label: 'Add it without a test message', type: 'checkbox', value: '', flag: '--no-test' },
      ],
      words: ({ name, type, problems, untested }) => [
        'notify',
        'add',
        ...option('type', type),
        ...flag('problems-only', problems),
        ...flag('no-test', untested),
        name,
        '-',
      ],
      files: ({ url }) => ({ '-': url }),
    },
  ];
}

/** @param {string} name @returns {Action[]} */
export function receiverActions(name) {
  if (!mayChange('administer')) return [];
  return [
    { name: 'Test', title: `Send a test message to ${name}`, showsOutput: true, words: () => ['notify', 'test', name] },
    {
      name: 'Remove',
      title: `Remove receiver ${name}`,
      destroys: 'Its URL and the messages that wait for it are lost.',
      words: () => ['notify', 'rm', name],
    },
  ];
}
