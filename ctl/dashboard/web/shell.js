// What surrounds every page: the navigation, the search, and the state of the connection.

/** @import {Child} from './dom.js' */

import { actionDialog, noticeBar, showModal } from './dialog.js';
import { h } from './dom.js';
import { redraw } from './frame.js';
import { nodeHealth, outage, serviceHealth } from './health.js';
import { glyph, icon } from './icons.js';
import { connection } from './live.js';
import { offeredPages } from './pages.js';
import { ownPayloads } from './pages/payloads.js';
import { openPalette, palette } from './palette.js';
import { status } from './parts.js';
import { problems } from './problems.js';
import { path, place } from './route.js';
import { access, signOut } from './session.js';
import { stackHealth, stacks } from './stacks.js';
import { computed } from './swarm.js';
import { terminalDialog } from './terminal.js';
import { number } from './words.js';

const menu = { isOpen: false };
export const help = { isOpen: false };

/** How many objects a page has, and how many of them are in trouble. */
const counts = computed((tables) => {
  const bad = [...tables.service.values()].filter((service) => serviceHealth(service).level === 'bad').length;
  const down = [...tables.node.values()].filter((node) => ['bad', 'warn'].includes(nodeHealth(node).level)).length;
  const troubled = stacks().filter((stack) => stackHealth(stack).level === 'bad').length;
  /** @type {Record<string, {all?: number, bad?: number}>} */
  const found = {
    '': { bad: problems().filter((problem) => problem.level === 'bad').length },
    services: { all: tables.service.size, bad },
    nodes: { all: tables.node.size, bad: down },
    stacks: { all: stacks().length, bad: troubled },
    networks: { all: tables.network.size },
    secrets: { all: tables.secret.size },
    configs: { all: ownPayloads('config').length },
  };
  return found;
});

function navigation() {
  const { page: present } = place();
  return h(
    'nav.pages',
    { key: 'nav', 'aria-label': 'Pages', id: 'pages', class: menu.isOpen ? 'open' : '' },
    h('a.brand', { href: '/' }, h('img', { src: '/web/icon.svg', alt: '', width: 20, height: 20 }), 'Skep'),
    [1, 2, 3, 4].map((group) =>
      h(
        'ul',
        { key: group },
        offeredPages()
          .filter((page) => page.group === group)
          .map((page) => {
            const { all, bad } = counts()[page.name] ?? {};
            return h(
              'li',
              { key: page.name },
              h(
                'a',
                {
                  href: path(page.name),
                  'aria-current': page.name === present ? 'page' : null,
                  on: {
                    click: () => {
                      menu.isOpen = false;
                    },
                  },
                },
                icon(page.name || 'overview'),
                h('span', null, page.title),
                bad
                  ? h('b.bad', null, number(bad), h('span.unseen', null, ' in trouble'))
                  : all !== undefined && h('small', null, number(all)),
              ),
            );
          }),
      ),
    ),
    h('button.quiet', { type: 'button', title: access.user, on: { click: signOut } }, 'Sign out'),
  );
}

function connectionState() {
  if (connection.state === 'live' && outage()) return status('warn', 'Not live');
  if (connection.state === 'live') return status('ok', access.readOnly ? 'Live, read-only' : 'Live');
  return status('busy', connection.state === 'connecting' ? 'Connecting' : 'Connection lost');
}

function banner() {
  const said = outage();
  return (
    said &&
    h('div.banner', { key: 'banner', role: 'alert' }, glyph('warn'), h('b', null, said[0]), h('span', null, said[1]))
  );
}

const shortcuts = () => [
  ['/', 'Search on this page'],
  ['Ctrl K', 'Find anything, and run actions'],
  ['?', 'This help'],
  ...offeredPages().map((page) => [`g ${page.keys}`, page.title]),
];

function helpDialog() {
  if (!help.isOpen) return null;
  const close = () => {
    help.isOpen = false;
    redraw();
  };
  return h(
    'dialog.help',
    { key: 'help', ref: showModal, 'aria-labelledby': 'help-title', on: { close } },
    h('h2', { id: 'help-title' }, 'Keys'),
    h(
      'dl',
      null,
      shortcuts().map(([keys, text]) =>
        h(
          'div',
          { key: keys },
          h(
            'dt',
            null,
            keys.split(' ').map((key) => h('kbd', null, key)),
          ),
          h('dd', null, text),
        ),
      ),
    ),
    h('form.buttons', { method: 'dialog' }, h('button', { type: 'submit' }, 'Close')),
  );
}

/** @param {Child} page */
export function shell(page) {
  const toggle = () => {
    menu.isOpen = !menu.isOpen;
    redraw();
  };
  return [
    h('a.skip', { key: 'skip', href: '#main' }, 'Skip to the page'),
    navigation(),
    h(
      'header.top',
      { key: 'top' },
      h(
        'button.quiet.menu',
        {
          type: 'button',
          'aria-label': 'Pages',
          'aria-expanded': String(menu.isOpen),
          'aria-controls': 'pages',
          on: { click: toggle },
        },
        icon(menu.isOpen ? 'close' : 'menu'),
      ),
      h(
        'button.find',
        { type: 'button', on: { click: openPalette } },
        icon('search'),
        h('span', null, 'Find or do anything'),
        h('kbd', null, 'Ctrl K'),
      ),
      access.user && h('bdi.user', null, access.user),
      h('div.connection', { role: 'status' }, connectionState()),
    ),
    h(
      'main',
      { key: 'main', id: 'main', tabindex: '-1', class: outage() ? 'outdated' : null },
      banner(),
      connection.state === 'connecting' ? h('p.nothing', null, 'Loading the swarm…') : page,
    ),
    palette(),
    actionDialog(),
    terminalDialog(),
    helpDialog(),
    noticeBar(),
  ];
}
