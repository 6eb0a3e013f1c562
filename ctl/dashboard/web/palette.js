// Finds every page, object and action by a few letters: Ctrl-K.

/** @import {Action} from './actions/action.js' */

import { deployActions } from './actions/deploy.js';
import { addMachineActions, nodeActions } from './actions/nodes.js';
import { generalActions, serviceActions } from './actions/services.js';
import { stackActions } from './actions/stacks.js';
import { openAction, showModal } from './dialog.js';
import { h } from './dom.js';
import { redraw } from './frame.js';
import { icon } from './icons.js';
import { offeredPages } from './pages.js';
import { matcher } from './parts.js';
import { go, path } from './route.js';
import { computed } from './swarm.js';
import { capitalized } from './words.js';

/** @typedef {{text: string, kind: string, icon: string, to?: string, action?: Action}} Entry */

/** Entries that are shown; more letters find fewer. */
const SHOWN_MAX = 40;

/** @type {{text: string, place: number} | null} */
let open = null;

export function openPalette() {
  open = { text: '', place: 0 };
  redraw();
}

function close() {
  open = null;
  redraw();
}

/** Pages first, then objects, then what can be done with them. */
const entries = computed((tables) => {
  /** @type {Entry[]} */
  const found = offeredPages().map((page) => ({
    text: page.title,
    kind: 'page',
    icon: page.name || 'overview',
    to: path(page.name),
  }));
  /** @type {Entry[]} */
  const actions = [...deployActions(), ...addMachineActions(), ...generalActions()].map((action) => ({
    text: action.title,
    kind: 'action',
    icon: 'arrow',
    action,
  }));
  const add = (/** @type {string} */ text, /** @type {Action[]} */ offered) =>
    offered.forEach((action) =>
      actions.push({ text: `${action.name} ${text}`, kind: 'action', icon: 'arrow', action }),
    );
  const stacks = new Set();
  for (const service of tables.service.values()) {
    found.push({ text: service.name, kind: 'service', icon: 'services', to: path('services', service.id) });
    add(service.name, serviceActions(service));
    if (service.stack) stacks.add(service.stack);
  }
  for (const stack of stacks) {
    found.push({ text: stack, kind: 'stack', icon: 'stacks', to: path('stacks', stack) });
    add(`stack ${stack}`, stackActions(stack));
  }
  for (const node of tables.node.values()) {
    found.push({ text: node.name, kind: 'node', icon: 'nodes', to: path('nodes', node.id) });
    add(node.name, nodeActions(node));
  }
  for (const kind of /** @type {const} */ (['network', 'secret', 'config'])) {
    for (const object of tables[kind].values()) {
      found.push({ text: object.name, kind, icon: `${kind}s`, to: path(`${kind}s`, '', { q: object.name }) });
    }
  }
  return [...found, ...actions];
});

/** @param {string} text */
function search(text) {
  const matches = matcher(text);
  const start = text.trim().toLowerCase();
  const found = entries().filter((entry) => matches(`${entry.text} ${entry.kind}`));
  // What begins with the letters comes first.
  found.sort((a, b) => Number(b.text.toLowerCase().startsWith(start)) - Number(a.text.toLowerCase().startsWith(start)));
  return found.slice(0, SHOWN_MAX);
}

/** @param {Entry | undefined} entry */
function choose(entry) {
  if (!entry) return;
  open = null;
  redraw();
  if (entry.to) go(entry.to);
  if (entry.action) openAction(entry.action);
}

export function palette() {
  if (!open) return null;
  const present = open;
  const found = search(present.text);
  present.place = Math.min(present.place, Math.max(0, found.length - 1));
  /** @param {KeyboardEvent} event */
  const keydown = (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    // The last letters may not have been drawn yet.
    const now = search(present.text);
    if (step) {
      present.place = (present.place + step + now.length) % Math.max(1, now.length);
      redraw();
    } else if (event.key === 'Enter') choose(now[present.place]);
    else return;
    event.preventDefault();
  };
  const input = (/** @type {InputEvent} */ event) => {
    present.text = /** @type {HTMLInputElement} */ (event.target).value;
    present.place = 0;
    redraw();
  };
  return h(
    'dialog.palette',
    { key: 'palette', ref: showModal, 'aria-label': 'Find anything', on: { close, click: closeOutside } },
    h(
      'div.field',
      null,
      icon('search'),
      h('input', {
        type: 'text',
        role: 'combobox',
        'aria-expanded': 'true',
        'aria-controls': 'found',
        'aria-label': 'Find a page, an object or an action',
        'aria-activedescendant': found.length ? `found-${present.place}` : null,
        placeholder: 'Find a page, an object or an action',
        value: present.text,
        autocomplete: 'off',
        spellcheck: 'false',
        on: { keydown, input },
      }),
    ),
    h(
      'ul',
      { id: 'found', role: 'listbox', 'aria-label': 'Found' },
      found.map((entry, index) =>
        h(
          'li',
          {
            id: `found-${index}`,
            role: 'option',
            'aria-selected': index === present.place ? 'true' : 'false',
            ref:
              index === present.place
                ? (/** @type {Element} */ element) => element.scrollIntoView({ block: 'nearest' })
                : undefined,
            on: { click: () => choose(entry) },
          },
          icon(entry.icon),
          h('bdi', null, entry.text),
          h('small', null, capitalized(entry.kind)),
        ),
      ),
    ),
    !found.length && h('p.nothing', null, 'No matches.'),
  );
}

/** @param {MouseEvent} event */
function closeOutside(event) {
  if (event.target instanceof HTMLDialogElement) event.target.close();
}
