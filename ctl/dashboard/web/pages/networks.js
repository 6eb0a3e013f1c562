// All networks, with the addresses that are left.

/** @import {Network} from '../types.js' */

import { networkActions, usersOf } from '../actions/resources.js';
import { rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { glyph } from '../icons.js';
import { filterField, heading, labelText, linkTo, matcher, shares } from '../parts.js';
import { chosen } from '../route.js';
import { swarm } from '../swarm.js';
import { byName, count, table } from '../table.js';
import { number, plural } from '../words.js';

const SERVICES_MAX = 4;

/** @param {Network} network */
function addresses(network) {
  const use = swarm.tables.usage.get(network.id);
  if (!use) return '';
  if (use.waits) return h('span.status.warn', { title: use.waits }, glyph('warn'), h('span', null, use.waits));
  if (!use.total) return 'assigned by each node';
  const used = use.total - use.free;
  return h(
    'span.usage',
    null,
    shares([{ level: used > 0.8 * use.total ? 'warn' : 'plain', count: used }], use.total),
    h('span', null, `${number(use.free)} of ${number(use.total)} free`),
  );
}

/** Services that use an object, as links. @param {'network' | 'secret' | 'config'} kind @param {string} id */
export function users(kind, id) {
  const found = usersOf(kind, id).sort(byName);
  return h(
    'span',
    null,
    found.slice(0, SERVICES_MAX).map((service, index) => [index ? ', ' : '', linkTo('service', service.id)]),
    found.length > SERVICES_MAX && ` and ${plural(found.length - SERVICES_MAX, 'more', 'more')}`,
  );
}

/** @param {Network} network */
const traits = (network) =>
  [network.driver, network.ingress && 'ingress', network.attachable && 'attachable', network.internal && 'internal']
    .filter(Boolean)
    .join(', ');

/** @type {import('../table.js').Column<Network>[]} */
const COLUMNS = [
  {
    name: 'Name',
    width: '20%',
    cell: (network) => h('bdi', null, network.name),
    sort: (network) => network.name,
  },
  {
    name: 'Addresses',
    width: '25%',
    cell: addresses,
    sort: (network) => swarm.tables.usage.get(network.id)?.free ?? 0,
  },
  { name: 'Subnet', width: '15%', cell: (network) => swarm.tables.usage.get(network.id)?.subnets.join(', ') },
  { name: 'Type', isMinor: true, width: '15%', cell: traits, sort: traits },
  { name: 'Used by', width: '17%', cell: (network) => users('network', network.id) },
  { name: 'Actions', width: '100px', cell: (network) => rowActions(networkActions(network)) },
];

export function networksPage() {
  const matches = matcher(chosen('q'));
  const all = [...swarm.tables.network.values()].sort(byName);
  const rows = all.filter((network) =>
    matches(
      `${network.name} ${network.id} ${traits(network)} ${labelText(network.labels)} ${swarm.tables.usage.get(network.id)?.subnets.join(' ')}`,
    ),
  );
  return [
    heading('Networks', count(rows.length, all.length, 'networks')),
    h('div.filters', null, filterField('Name, subnet, driver or label=value')),
    (swarm.tables.shortage.get('all') ?? []).map((text) =>
      h('p.warning', { key: text }, glyph('warn'), h('span', null, text)),
    ),
    table('Networks', COLUMNS, rows, 'No network matches the filter.'),
  ];
}
