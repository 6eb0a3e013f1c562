// The actions of secrets, configs, networks, certificates and images.

/** @import {Certificate, Named, Network} from '../types.js' */
/** @import {Action, Field} from './action.js' */

import { run } from '../command.js';
import { decodeText } from '../files.js';
import { may } from '../session.js';
import { swarm } from '../swarm.js';
import { plural } from '../words.js';
import { called, deploysSomewhere, mayDeploy, option, stackField, mayChange } from './action.js';

/** @type {Field} */
const CONTENT = { name: 'content', label: 'Content', type: 'document', value: '' };

/** @param {'secret' | 'config'} kind @returns {Action[]} */
export function newPayloadActions(kind) {
  if (!deploysSomewhere()) return [];
  const optional = may('administer');
  return [
    {
      name: `Create ${kind}`,
      title: `Create a ${kind}`,
      fields: [
        { name: 'name', label: 'Name', type: 'text', value: '', hint: optional ? '' : 'such as STACK_password' },
        { ...stackField(), optional, hint: optional ? 'optional' : '' },
        CONTENT,
      ],
      words: ({ name, stack }) => [
        kind,
        'create',
        ...option('label', stack && `com.docker.stack.namespace=${stack}`),
        name,
        '-',
      ],
      files: ({ content }) => ({ '-': content }),
    },
  ];
}

/** The action with the content of the config in its field. @param {Action} action @param {string} id */
async function withContent(action, id) {
  const { code, out, err } = await run(['config', 'inspect', '--format=json', id]);
  if (code !== 0) throw new Error(err);
  const bytes = Uint8Array.from(window.atob(JSON.parse(out).Spec.Data ?? ''), (letter) => letter.charCodeAt(0));
  return { ...action, fields: [{ ...CONTENT, value: decodeText(bytes) }] };
}

/**
 * @param {'secret' | 'config'} kind
 * @param {Named} object
 * @returns {Action[]}
 */
export function payloadActions(kind, object) {
  if (!mayChange('deploy', object.stack) || !mayDeploy(object)) return [];
  const name = called(swarm.tables[kind].values(), object);
  /** @type {Action} */
  const remove = {
    name: 'Remove',
    title: `Remove ${kind} ${object.name}`,
    destroys: 'Its content is lost.',
    obstacle: inUse(usersOf(kind, object.id)),
    words: () => [kind, 'rm', name],
  };
  if (!remove.obstacle) return [remove];

  /** @type {Action} */
  const edit = {
    name: 'Edit',
    title: `Edit ${kind} ${object.name}`,
    note: `This creates a new ${kind} and updates the services. The old one stays, for a rollback.`,
    fields: [CONTENT],
    words: () => [kind, 'replace', '--detach', name, '-'],
    files: ({ content }) => ({ '-': content }),
  };
  return [kind === 'config' ? { ...edit, prepare: () => withContent(edit, object.id) } : edit, remove];
}

/** Why an object that these services use cannot be removed; empty without any. @param {Named[]} services */
function inUse(services) {
  const others = services.length > 1 ? ` and ${plural(services.length - 1, 'other service')}` : '';
  return services.length ? `It is in use by ${services[0].name}${others}. First take it out of their settings.` : '';
}

/**
 * The services that use a network, secret or config.
 * @param {'network' | 'secret' | 'config'} kind
 * @param {string} id
 */
export const usersOf = (kind, id) =>
  [...swarm.tables.service.values()].filter((service) => service[/** @type {'secrets'} */ (`${kind}s`)].includes(id));

/** @param {Network} network @returns {Action[]} */
export function networkActions(network) {
  const use = swarm.tables.usage.get(network.id);
  const isBuiltIn = network.ingress || 'com.docker.swarm.predefined' in network.labels;
  if (!mayChange('deploy', network.stack) || !mayDeploy(network) || isBuiltIn) return [];
  const isAttached = use?.services || use?.tasks;
  const name = called(swarm.tables.network.values(), network);
  return [
    {
      name: 'Remove',
      title: `Remove network ${network.name}`,
      destroys: 'The network is removed from all nodes.',
      obstacle:
        inUse(usersOf('network', network.id)) || (isAttached ? 'Tasks or containers are still attached to it.' : ''),
      words: () => ['network', 'rm', name],
    },
  ];
}

/** @param {Certificate} certificate @returns {Action[]} */
export function certificateActions({ id, service, source }) {
  if (!mayChange('administer')) return [];
  if (!service)
    return [
      {
        name: 'Remove',
        title: `Remove the certificate of ${id}`,
        destroys: 'Its key is lost.',
        words: () => ['certificate', 'rm', id],
      },
    ];
  if (source === 'uploaded') return [];
  return [
    {
      name: 'Renew',
      title: `Renew the certificate of ${id}`,
      note: "The order counts against the CA's rate limits.",
      words: () => ['certificate', 'renew', '--detach', id],
    },
  ];
}

/** A row of `skep image ls`. @param {Record<string, string>} image @returns {Action[]} */
export function imageActions({ Name: name, ID: id, Digest: digest, Stack: stack, UsedBy: usedBy }) {
  if (!mayChange(stack ? 'deploy' : 'administer', stack)) return [];
  return [
    {
      name: 'Remove',
      title: `Remove image ${id} of ${name}`,
      destroys: 'The managers delete their copies.',
      obstacle: usedBy && `It is in use by ${usedBy}.`,
      words: () => ['image', 'rm', `${name}@${digest}`],
    },
  ];
}

/** The update of one service's image, or of all that this session may deploy. @param {string} [service] @returns {Action[]} */
export function imageUpdateActions(service) {
  if (!deploysSomewhere()) return [];
  return [
    {
      name: service ? 'Update image' : 'Update images',
      title: service ? `Update the image of ${service}` : 'Give services the current images of their tags',
      note: 'Volumes are backed up first. An update that fails is rolled back, unless the service has data.',
      isWide: true,
      words: () => ['image', 'update', '--detach', ...(service ? [service] : [])],
    },
  ];
}
