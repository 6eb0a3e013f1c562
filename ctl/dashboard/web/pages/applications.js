// The applications on the overview: the stacks, and the services that are in none.

/** @import {Stack} from '../stacks.js' */

import { h } from '../dom.js';
import { serviceHealth } from '../health.js';
import { glyph } from '../icons.js';
import { section, status, when } from '../parts.js';
import { path } from '../route.js';
import { PROXY, sitesOf, stackHealth, stacks } from '../stacks.js';
import { computed } from '../swarm.js';
import { byName } from '../table.js';
import { number, plural } from '../words.js';
import { siteLink } from './sites.js';

/** @typedef {Stack & {href: string, level: string, text: string, isStack: boolean}} Application */

/** More would push the problems off the screen. */
const SHOWN_MAX = 9;
const SITES_MAX = 3;

/** Those in trouble come first. The others keep their places while they change. */
const applications = computed((tables) => {
  /** @type {Application[]} */
  const all = stacks()
    .filter(({ name }) => name !== PROXY)
    .map((stack) => ({ ...stack, ...stackHealth(stack), href: path('stacks', stack.name), isStack: true }));
  for (const service of tables.service.values()) {
    if (service.stack) continue;
    const [{ id, name }, { level, text }] = [service, serviceHealth(service)];
    all.push({
      id,
      name,
      level,
      text,
      services: [service],
      deployments: [],
      href: path('services', id),
      isStack: false,
    });
  }
  const rank = (/** @type {Application} */ { level, isStack }) =>
    (({ bad: 0, warn: 2 })[level] ?? 4) + (isStack ? 0 : 1);
  return all.sort((a, b) => rank(a) - rank(b) || byName(a, b));
});

/** When it was last deployed, and by whom. @param {Stack} stack */
export function lastDeployment({ deployments }) {
  const last = deployments.at(-1);
  return last?.submitted ? [when(last.submitted), last.author && [' by ', h('bdi', null, last.author)]] : null;
}

/** @param {Application} application */
function card(application) {
  const { id, name, href, level, text, services, isStack } = application;
  const [sites, deployed] = [sitesOf(services), lastDeployment(application)];
  const size = isStack ? plural(services.length, 'service') : plural(serviceHealth(services[0]).running, 'task');
  return h(
    'li.application',
    { key: id },
    h('div.title', null, h('a', { href }, h('bdi', null, name)), status(level, text)),
    sites
      .slice(0, SITES_MAX)
      .map((site) =>
        h(
          'div.visit',
          { key: site.id },
          glyph(site.level),
          siteLink(site),
          h(site.level === 'ok' ? 'span.unseen' : `small.${site.level}`, null, site.text),
        ),
      ),
    sites.length > SITES_MAX && h('small', null, `and ${number(sites.length - SITES_MAX)} more`),
    h('small.summary', null, size, deployed && [' · deployed ', deployed]),
  );
}

export function applicationsSection() {
  const all = applications();
  if (!all.length) return null;
  const more = all.length > SHOWN_MAX && [
    `${number(SHOWN_MAX)} of ${number(all.length)} · `,
    h('a', { href: path('stacks') }, 'All stacks'),
    ' · ',
    h('a', { href: path('services') }, 'All services'),
  ];
  return section('Applications', more, h('ul.applications', null, all.slice(0, SHOWN_MAX).map(card)));
}
