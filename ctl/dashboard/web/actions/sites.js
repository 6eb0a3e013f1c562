// The actions for the host names of services, which are the entries of their label `skep.https`.

/** @import {ServedSite} from '../stacks.js' */
/** @import {Service} from '../types.js' */
/** @import {Action, Field} from './action.js' */

import { serviceHealth } from '../health.js';
import { PROXY } from '../stacks.js';
import { find, swarm } from '../swarm.js';
import { mayDeploy, mayChange } from './action.js';
import { serviceCalled } from './services.js';

const LABEL = 'skep.https';

/** @type {Field} */
const PORT_FIELD = {
  name: 'port',
  label: 'Port of the container',
  hint: 'empty for its only published port, or 80',
  type: 'number',
  value: '',
  optional: true,
};

/** @param {Service} service */
const stackNote = ({ stack }) =>
  stack && "The next deployment undoes this unless the stack's file has it too. Edit adds it there.";

/** @param {string} address @param {string} port */
const withPort = (address, port) => address.replace(/^[^/]*/, (host) => (port ? `${host}:${port}` : host));

/** Each is `NAME[:PORT][/PATH]`. @param {Service} service */
export const entriesOf = (service) => (service.labels[LABEL] ?? '').split(/[,\s]+/).filter(Boolean);

/** The name and the path, as the managers list a site. @param {string} entry */
const addressOf = (entry) =>
  entry.replace(/\/$/, '').replace(/^([^:/]*?)\.?(:\d+)?(?=\/|$)/, (_, name) => name.toLowerCase());

/**
 * A row has only the beginning of a long label, and Traefik's own labels may name further sites. A change would lose
 * those names, or have no effect.
 * @param {Service} service
 */
const isEditable = (service) =>
  mayChange('deploy', service.stack) &&
  mayDeploy(service) &&
  !service.mode.endsWith('job') &&
  service.stack !== PROXY &&
  !service.labels[LABEL]?.endsWith('…') &&
  serviceHealth(service).sites.length <= entriesOf(service).length;

/** @param {Service} service @param {string[]} entries @param {string[]} more */
const update = (service, entries, ...more) => [
  'service',
  'update',
  '--detach',
  entries.length ? `--https=${entries.join(',')}` : `--label-rm=${LABEL}`,
  ...more,
  serviceCalled(service),
];

/** The leader gives a service of a stack the network of that stack. @param {Service} service */
function proxyNetwork(service) {
  const network = find(swarm.tables.network, PROXY);
  return network && !service.stack && !service.networks.includes(network.id) ? [`--network-add=${PROXY}`] : [];
}

/** One action for all of these services. @param {Service[]} all @returns {Action[]} */
export function newSiteActions(all) {
  const services = all.filter(isEditable);
  if (!services.length) return [];
  const options = services.map(({ name }) => name);
  // A database is the least likely one.
  const likely = services.find((service) => !service.has_local_data) ?? services[0];
  /** @type {Field[]} */
  const choice =
    all.length > 1 ? [{ name: 'service', label: 'Service', type: 'select', value: likely.name, options }] : [];
  return [
    {
      name: 'Add host name',
      title: all.length > 1 ? 'Add a host name' : `Add a host name to ${likely.name}`,
      note: `Point the name at the proxies first. Skep then gets its certificate. ${stackNote(likely)}`,
      fields: [
        ...choice,
        { name: 'name', label: 'Host name', hint: 'such as shop.example.org', type: 'text', value: '' },
        PORT_FIELD,
      ],
      words({ service: chosen, name, port }) {
        const service = services.find((one) => one.name === chosen) ?? likely;
        const entry = withPort(name.replace(/^https?:\/\//i, ''), port);
        const others = entriesOf(service).filter((other) => addressOf(other) !== addressOf(entry));
        return update(service, [...others, entry], ...proxyNetwork(service));
      },
    },
  ];
}

/** @param {ServedSite} site @returns {Action[]} */
export function siteActions({ service, name, path }) {
  if (!isEditable(service)) return [];
  const others = entriesOf(service).filter((entry) => addressOf(entry) !== name + path);
  const own = entriesOf(service).find((entry) => !others.includes(entry));
  return [
    {
      name: 'Edit port',
      title: `Edit the port of ${name}${path}`,
      note: stackNote(service),
      fields: [{ ...PORT_FIELD, value: own?.match(/:(\d+)/)?.[1] ?? '' }],
      words: ({ port }) => update(service, [...others, withPort(name + path, port)]),
    },
    {
      name: 'Remove',
      title: `Remove ${name}${path} from ${service.name}`,
      destroys: 'Visitors can no longer reach the service at this address.',
      note: service.stack && "If the stack's file has the name, the next deployment adds it again.",
      words: () => update(service, others),
    },
  ];
}
