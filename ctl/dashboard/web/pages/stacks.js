// All stacks.

/** @import {Stack} from '../stacks.js' */

import { deployActions } from '../actions/deploy.js';
import { actionButton } from '../dialog.js';
import { h } from '../dom.js';
import { serviceHealth } from '../health.js';
import { filterField, heading, matcher, status } from '../parts.js';
import { chosen, path } from '../route.js';
import { sitesOf, stackHealth, stacks } from '../stacks.js';
import { count, table } from '../table.js';
import { number } from '../words.js';
import { lastDeployment } from './applications.js';
import { siteLink } from './sites.js';

/** @param {Stack} stack @param {'running' | 'wanted'} which */
const tasks = ({ services }, which) => services.reduce((sum, service) => sum + serviceHealth(service)[which], 0);

/** @param {Stack} stack */
function firstSite({ services }) {
  const [first, ...others] = sitesOf(services);
  return first && [siteLink(first), others.length > 0 && h('small', null, ` +${number(others.length)}`)];
}

/** @type {import('../table.js').Column<Stack>[]} */
const COLUMNS = [
  {
    name: 'Name',
    width: '20%',
    cell: (stack) => h('a', { href: path('stacks', stack.name) }, h('bdi', null, stack.name)),
    sort: (stack) => stack.name,
  },
  { name: 'State', width: '17%', cell: (stack) => status(stackHealth(stack).level, stackHealth(stack).text) },
  { name: 'Site', cell: firstSite },
  {
    name: 'Deployed',
    isMinor: true,
    width: '20%',
    cell: lastDeployment,
    sort: (stack) => stack.deployments.at(-1)?.submitted ?? 0,
  },
  {
    name: 'Services',
    width: '84px',
    isNumber: true,
    cell: (stack) => number(stack.services.length),
    sort: (stack) => stack.services.length,
  },
  {
    name: 'Tasks',
    width: '10%',
    isNumber: true,
    cell: (stack) => `${number(tasks(stack, 'running'))}/${number(tasks(stack, 'wanted'))}`,
    sort: (stack) => tasks(stack, 'running'),
  },
];

export function stacksPage() {
  const matches = matcher(chosen('q'));
  const text = (/** @type {Stack} */ stack) => [stack, ...sitesOf(stack.services)].map(({ name }) => name).join(' ');
  const rows = stacks().filter((stack) => matches(text(stack)));
  return [
    heading(
      'Stacks',
      count(rows.length, stacks().length, 'stacks'),
      deployActions().map((action) => actionButton(action)),
    ),
    h('div.filters', null, filterField('Name or host name')),
    table('Stacks', COLUMNS, rows, 'No stacks.'),
  ];
}
