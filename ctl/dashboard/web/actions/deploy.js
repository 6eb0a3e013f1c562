// Deploys a stack from files that a person pastes or uploads.

/** @import {Action, Field, Values} from './action.js' */

import { base64 } from '../files.js';
import { path } from '../route.js';
import { stacks } from '../stacks.js';
import { deploysSomewhere, flag, stackField } from './action.js';

/** As `docker login` names it. */
const DOCKER_HUB = 'https://index.docker.io/v1/';

const LOGIN = { value: '', optional: true, group: 'Login for a private registry' };
/** @type {Field[]} */
export const LOGIN_FIELDS = [
  { ...LOGIN, name: 'registry', label: 'Registry', hint: 'such as ghcr.io; empty for Docker Hub', type: 'text' },
  { ...LOGIN, name: 'username', label: 'User', type: 'text' },
  { ...LOGIN, name: 'password', label: 'Password', type: 'password' },
];

/** @type {Field} */
export const PRUNE_FIELD = {
  name: 'prune',
  label: 'Remove services that are not in the file',
  type: 'checkbox',
  value: '',
  flag: '--prune',
};

/** A stack keeps its meaning, and a new one is a project. @param {string} stack */
function isProject(stack) {
  const services = stacks().find(({ name }) => name === stack)?.services ?? [];
  return services.length === 0 || services.some(({ labels }) => 'skep.compose' in labels);
}

/** The upload that `--with-registry-auth` reads. @param {Values} values @returns {Values} */
export const loginFile = ({ registry, username, password }) =>
  password
    ? { 'registry login': JSON.stringify({ [registry || DOCKER_HUB]: { auth: base64(`${username}:${password}`) } }) }
    : {};

/** @param {string} [name] of the stack; without it, the window asks @returns {Action} */
export function deployAction(name) {
  const more = { value: '', optional: true, group: 'Variables and other files' };
  return {
    name: 'Deploy',
    title: name ? `Deploy stack ${name}` : 'Deploy a stack',
    isWide: true,
    fields: [
      ...(name ? [] : [stackField()]),
      { name: 'compose', label: 'Compose file', type: 'document', value: '', rows: 14 },
      PRUNE_FIELD,
      { ...more, name: 'env', label: 'Variables', hint: 'as in .env', type: 'document' },
      { ...more, name: 'others', label: 'Files that it names', hint: 'configs, secrets, env_file', type: 'files' },
      ...LOGIN_FIELDS,
    ],
    warns: ({ stack }) =>
      stacks().some((one) => one.name === stack)
        ? `Stack ${stack} exists, and this file replaces its settings. To start from its present file, press Edit on its page.`
        : '',
    words: ({ stack = name ?? '', prune, password }) =>
      isProject(stack)
        ? ['up', '--file=compose.yaml', '--detach', `--project-name=${stack}`, ...flag('prune', prune)]
        : [
            'stack',
            'deploy',
            '--detach',
            '--compose-file=compose.yaml',
            ...flag('prune', prune),
            ...flag('with-registry-auth', password),
            stack,
          ],
    files: (values, uploads) => ({
      ...uploads,
      'compose.yaml': values.compose,
      ...(values.env && { '.env': values.env }),
      ...loginFile(values),
    }),
    next: ({ stack }) => path('stacks', name ?? stack),
  };
}

/** @returns {Action[]} */
export const deployActions = () => (deploysSomewhere() ? [deployAction()] : []);
