// The host names of services, with what their visitors get.

/** @import {ServedSite} from '../stacks.js' */
/** @import {Service, Site} from '../types.js' */

import { newSiteActions, siteActions } from '../actions/sites.js';
import { actionsColumn, rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { linkTo, section, status } from '../parts.js';
import { sitesOf } from '../stacks.js';
import { swarm } from '../swarm.js';
import { table } from '../table.js';
import { certificateState } from './certificates.js';

/** @param {Site} site */
export const siteLink = ({ name, path }) =>
  h('a.site', { href: `https://${name}${path}`, target: '_blank', rel: 'noopener noreferrer' }, name + path);

/** @param {ServedSite} site */
function certificate({ name }) {
  const found = swarm.tables.certificate.get('all')?.find(({ id }) => id === name);
  return found && certificateState(found);
}

/** @type {import('../table.js').Column<ServedSite>[]} */
const COLUMNS = [
  { name: 'Address', width: '30%', cell: siteLink },
  { name: 'For visitors', width: '22%', cell: ({ level, text }) => status(level, text) },
  { name: 'Certificate', isMinor: true, cell: certificate },
  { name: 'Service', isMinor: true, cell: ({ service }) => linkTo('service', service.id) },
];

/** Nothing if there is no site and none can be added. @param {Service[]} services */
export function sitesSection(services) {
  const [sites, actions] = [sitesOf(services), newSiteActions(services)];
  if (!sites.length && !actions.length) return null;
  const last = actionsColumn(sites, siteActions, '180px');
  return section('Sites', rowActions(actions), table('Sites', [...COLUMNS, ...last], sites, 'It has no host name.'));
}
