// The swarm as a map: each node with its tasks. It is drawn on a canvas, because there can be tens of thousands of
// them; those who cannot see it go through the nodes with the arrow keys, and hear what each has.

/** @import {Layout} from '../topology-layout.js' */
/** @import {SwarmNode, Task} from '../types.js' */

import { h } from '../dom.js';
import { redraw } from '../frame.js';
import { isCurrent, nodeHealth, serviceHealth } from '../health.js';
import { choice, filterField, heading, labelText, matcher } from '../parts.js';
import { chosen, go, path, withChoices } from '../route.js';
import { computed, swarm, tasksOnNode } from '../swarm.js';
import { byName, count } from '../table.js';
import { SCALES_MAX, arrange, find } from '../topology-layout.js';
import { draw } from '../topology-draw.js';
import { RUNNING, plural } from '../words.js';
import { nodeText, roleOf } from './nodes.js';
import { nameOf, taskState } from './tasks.js';

/** Height of the bar above the page. */
const BAR = 48;
/** Room for the heading and the legend. */
const AROUND = 190;

/** The marks before the name of a node, and what they mean. @type {[string, string, (node: SwarmNode) => unknown][]} */
const MARKS = [
  ['★', 'leader', (node) => node.manager?.leader],
  ['◆', 'manager', (node) => node.manager && !node.manager.leader],
  ['○', 'drained or paused', (node) => node.availability !== 'active'],
  ['▲', 'silent', (node) => nodeHealth(node).level === 'warn'],
  ['✕', 'down or not working', (node) => nodeHealth(node).level === 'bad'],
];

/** @param {SwarmNode} node */
const marksOf = (node) => MARKS.flatMap(([mark, , applies]) => (applies(node) ? mark : [])).join('');

const columns = computed((tables) => {
  const filter = chosen('q');
  const matches = matcher(filter);
  const services = new Map(
    [...tables.service.values()].map((service) => [
      service.id,
      `${service.name} ${service.image} stack=${service.stack} ${labelText(service.labels)}`,
    ]),
  );
  const rank = new Map([...tables.service.values()].sort(byName).map((service, index) => [service.id, index]));
  const column = (
    /** @type {string} */ id,
    /** @type {string} */ name,
    /** @type {string} */ level,
    /** @type {string} */ text,
  ) => {
    const tasks = tasksOnNode(id).filter(isCurrent);
    tasks.sort((a, b) => (rank.get(a.service) ?? 0) - (rank.get(b.service) ?? 0) || a.slot - b.slot);
    return {
      id,
      name,
      level,
      tasks,
      isMatch: tasks.map((task) => !filter || matches(`${text} ${services.get(task.service)}`)),
      isMatchItself: !filter || matches(text),
    };
  };
  const nodes = [...tables.node.values()].sort(byName).map((node) => ({
    ...column(node.id, node.name || node.id, nodeHealth(node).level, nodeText(node)),
    marks: marksOf(node),
  }));
  const waiting = { ...column('', 'Waiting for a node', 'warn', 'waiting'), marks: '' };
  // Managers stand first, and workers that are empty on purpose last.
  const order = (/** @type {typeof waiting} */ { id, level, tasks }) =>
    tables.manager.has(id) ? -1 : Number(level === 'off' && !tasks.length);
  nodes.sort((a, b) => order(a) - order(b));
  const all = waiting.tasks.length ? [waiting, ...nodes] : nodes;
  return all.filter((one) => one.isMatchItself || one.isMatch.includes(true));
});

/** What the pointer or the arrow keys are at. @type {{task: Task | undefined, cell: string | undefined, x: number, y: number, isKey: boolean}} */
let at = { task: undefined, cell: undefined, x: 0, y: 0, isKey: false };
/** @type {HTMLElement | null} */
let frame = null;
/** @type {Layout | null} */
let present = null;

/** @param {PointerEvent | MouseEvent} event */
function found(event) {
  const box = /** @type {Element} */ (frame).getBoundingClientRect();
  return present ? find(present, event.clientX - box.left, event.clientY - box.top) : undefined;
}

/** @param {PointerEvent} event */
function point(event) {
  const hit = found(event);
  at = { task: hit?.task, cell: hit?.cell.id, x: event.clientX, y: event.clientY, isKey: false };
  redraw();
}

function leave() {
  at = { ...at, task: undefined, cell: undefined };
  redraw();
}

/** @param {MouseEvent} event */
function open(event) {
  const hit = found(event);
  if (hit?.task) go(path('tasks', hit.task.id));
  else if (hit?.cell.id) go(path('nodes', hit.cell.id));
}

/** @param {KeyboardEvent} event */
function move(event) {
  const cells = present?.cells ?? [];
  const place = cells.findIndex((cell) => cell.id === at.cell);
  const perLine = cells.filter((cell) => cell.y === 0).length;
  const step = { ArrowRight: 1, ArrowLeft: -1, ArrowDown: perLine, ArrowUp: -perLine }[event.key];
  if (event.key === 'Enter' && at.cell) go(path('nodes', at.cell));
  else if (step && cells.length) {
    const cell = cells[Math.max(0, Math.min(cells.length - 1, place < 0 ? 0 : place + step))];
    const box = /** @type {Element} */ (frame).getBoundingClientRect();
    at = { task: undefined, cell: cell.id, x: box.left + cell.x + cell.width, y: box.top + cell.y, isKey: true };
    const below = at.y + cell.height - innerHeight;
    if (below > 0 || at.y < BAR) scrollBy(0, below > 0 ? below + 20 : at.y - BAR - 20);
    redraw();
  } else return;
  event.preventDefault();
}

/** What is said of the place. */
function tip() {
  const node = swarm.tables.node.get(at.cell ?? '');
  const tasks = node ? tasksOnNode(node.id).filter(isCurrent) : [];
  const { task } = at;
  const text = task
    ? [
        h('b', null, h('bdi', null, nameOf(task))),
        h('div', null, taskState(task)),
        h('div', null, task.image),
        task.message && h('div', null, task.message),
        node && h('small', null, `on ${node.name}`),
      ]
    : node && [
        h('b', null, h('bdi', null, node.name)),
        h(
          'div',
          null,
          `${roleOf(node)}, ${nodeHealth(node).text}, ${tasks.filter((one) => one.state === RUNNING).length} of ${plural(tasks.length, 'task')} run`,
        ),
      ];
  const x = Math.min(at.x + 14, innerWidth - 330);
  return h(
    'div.tip',
    {
      key: 'tip',
      role: 'status',
      hidden: !text,
      style: { transform: `translate(${Math.max(8, x)}px, ${Math.min(at.y + 14, innerHeight - 120)}px)` },
    },
    text,
  );
}

/** @param {HTMLElement} element */
function drawMap(element) {
  frame = element;
  const canvas = element.querySelector('canvas');
  if (!present || !canvas) return;
  const top = Math.max(0, BAR - element.getBoundingClientRect().top);
  draw(canvas, present, {
    top,
    height: Math.min(present.height, innerHeight - BAR),
    byService: chosen('colour') === 'service',
    pointed: at.task,
    selected: at.cell,
  });
}

export function topologyPage() {
  const all = columns();
  const width = frame?.isConnected
    ? frame.clientWidth
    : (document.getElementById('main')?.clientWidth ?? innerWidth) - 48;
  const zoom = chosen('zoom') ? Math.max(0, Math.min(SCALES_MAX, Number(chosen('zoom')) || 0)) : undefined;
  const { layout, scale } = arrange(all, width, innerHeight - AROUND, zoom);
  present = layout;
  const tasks = all.reduce((sum, column) => sum + column.isMatch.filter(Boolean).length, 0);
  const bad = [...swarm.tables.service.values()].filter((service) => serviceHealth(service).level === 'bad').length;
  const zoomLink = (/** @type {number} */ step, /** @type {string} */ text, /** @type {string} */ label) =>
    h(
      'a',
      { href: withChoices({ zoom: String(Math.max(0, Math.min(SCALES_MAX, scale + step))) }), 'aria-label': label },
      text,
    );
  return [
    heading('Topology', [
      count(all.filter((column) => column.id).length, swarm.tables.node.size, 'nodes'),
      h('span.count', null, plural(tasks, 'task')),
    ]),
    h(
      'div.filters',
      null,
      filterField('Service, stack=name, node or label=value'),
      choice('colour', 'Colours', [
        ['state', 'By state'],
        ['service', 'By service'],
      ]),
      h(
        'nav.choice',
        { 'aria-label': 'Size' },
        zoomLink(-1, '−', 'Smaller'),
        zoomLink(1, '+', 'Larger'),
        h('a', { href: withChoices({ zoom: '' }), 'aria-current': zoom === undefined ? 'true' : null }, 'Fit'),
      ),
    ),
    h(
      'div.legend',
      null,
      ['Nodes:', ...MARKS.map(([mark, meaning]) => `${mark} ${meaning}`)].map((text) => h('span', { key: text }, text)),
      ['Tasks:', '■ running', '▄ starting', '□ waiting', '· stopping'].map((text) => h('span', { key: text }, text)),
      bad > 0 && chosen('colour') !== 'service' && h('span', null, 'Red: its service has a problem'),
    ),
    h(
      'div.topology',
      { key: 'map', style: { height: `${layout.height}px` }, ref: drawMap },
      h('canvas', {
        role: 'application',
        tabindex: '0',
        'aria-label': `Map of ${plural(all.length, 'node')} with ${plural(tasks, 'task')}. Arrow keys go from node to node, Enter opens one.`,
        style: { height: `${Math.min(layout.height, innerHeight - BAR)}px` },
        on: { pointermove: point, pointerleave: leave, click: open, keydown: move },
      }),
    ),
    tip(),
  ];
}
