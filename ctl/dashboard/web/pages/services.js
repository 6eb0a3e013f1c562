// All services.

/** @import {Service} from '../types.js' */
/** @import {Column} from '../table.js' */

import { generalActions } from '../actions/services.js';
import { actionButton } from '../dialog.js';
import { h } from '../dom.js';
import { isCurrent, replicas, serviceHealth } from '../health.js';
import { choice, filterField, heading, imageName, labelText, matcher, status, when } from '../parts.js';
import { isSingle, isUnchecked } from '../problems.js';
import { chosen, path } from '../route.js';
import { swarm, tasksOfService } from '../swarm.js';
import { byName, count, table } from '../table.js';
import { RUNNING } from '../words.js';

const LEVELS = ['bad', 'warn', 'busy', 'ok', 'off'];

/** @param {Service} service */
export const portText = (service) =>
  service.ports
    .map((port) => `${port.published || '…'}→${port.target}${port.protocol === 'tcp' ? '' : `/${port.protocol}`}`)
    .join(', ');

/** The image that runs. After a failed update, that is not the one of the spec. @param {Service} service */
function runningImage({ id, image, update, version }) {
  const running = update ? tasksOfService(id).filter((task) => task.state === RUNNING && isCurrent(task)) : [];
  const old = running.filter((task) => task.image !== image);
  const name = (/** @type {string} */ text) => h('bdi', null, text.split('/').at(-1));
  if (old.length && old.length === running.length)
    return [imageName(old[0].image), h('small', null, name(image), ' is not running')];
  if (old.length) return [imageName(image), h('small', null, `${old.length} still on `, name(old[0].image))];
  // A new build or a new secret leaves the name of the image as it is.
  const isUnchanged = running.length > 0 && running.every((task) => task.version !== version);
  return update?.phase && isUnchanged ? [imageName(image), h('small', null, 'no task is updated')] : imageName(image);
}

/** @type {Column<Service>[]} */
export const SERVICE_COLUMNS = [
  {
    name: 'Name',
    width: '22%',
    cell: (service) => h('a', { href: path('services', service.id) }, h('bdi', null, service.name)),
    sort: (service) => service.name,
  },
  {
    name: 'State',
    width: '22%',
    cell: (service) => status(serviceHealth(service).level, serviceHealth(service).text),
    sort: (service) => LEVELS.indexOf(serviceHealth(service).level),
  },
  {
    name: 'Tasks',
    width: '9%',
    isNumber: true,
    cell: replicas,
    sort: (service) => serviceHealth(service).running,
  },
  {
    name: 'Image',
    width: '25%',
    cell: runningImage,
    sort: (service) => service.image,
  },
  { name: 'Ports', isMinor: true, width: '12%', cell: portText },
  {
    name: 'Changed',
    isMinor: true,
    width: '120px',
    cell: (service) => when(service.updated),
    sort: (service) => service.updated,
  },
];

/** @type {Record<string, (service: Service) => boolean>} */
const SHOWN = {
  all: () => true,
  bad: (service) => ['bad', 'warn'].includes(serviceHealth(service).level),
  busy: (service) => serviceHealth(service).level === 'busy',
  single: isSingle,
  unchecked: isUnchecked,
};

/** @param {Service} service */
const text = (service) =>
  `${service.name} ${service.id} ${service.image} ${service.stack} ${service.mode} ${labelText(service.labels)}`;

export function servicesPage() {
  const matches = matcher(chosen('q'));
  const show = SHOWN[chosen('show')] ?? SHOWN.all;
  const rows = [...swarm.tables.service.values()].filter((service) => show(service) && matches(text(service)));
  if (!chosen('sort'))
    rows.sort(
      (a, b) => LEVELS.indexOf(serviceHealth(a).level) - LEVELS.indexOf(serviceHealth(b).level) || byName(a, b),
    );
  return [
    heading(
      'Services',
      count(rows.length, swarm.tables.service.size, 'services'),
      ...generalActions().map((action) => actionButton(action)),
    ),
    h(
      'div.filters',
      null,
      filterField('Name, image, stack or label=value'),
      choice('show', 'Services', [
        ['all', 'All'],
        ['bad', 'In trouble'],
        ['busy', 'Changing'],
        ['single', 'Single replica'],
        ['unchecked', 'No health check'],
      ]),
    ),
    table(
      'Services',
      SERVICE_COLUMNS,
      rows,
      swarm.tables.service.size ? 'No service matches the filter.' : 'There are no services yet.',
    ),
  ];
}
