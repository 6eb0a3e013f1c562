// What tasks write, as it comes. The lines stay in the browser: searching and saving need no other request.

import { h } from '../dom.js';
import { redraw } from '../frame.js';
import { icon } from '../icons.js';
import { choice, filterField, heading, matcher, nothing, section } from '../parts.js';
import { chosen, choose, path } from '../route.js';
import { stacks } from '../stacks.js';
import { swarm, tasksOfService } from '../swarm.js';
import { byName } from '../table.js';
import { clock, plural } from '../words.js';
import { nameOf } from './tasks.js';

/** @typedef {{number: number, at: number, task: string, kind: string, text: string}} LogLine */

/** Lines that are kept. */
const LINES_MAX = 50_000;
/** Lines that are drawn: the last ones. */
const SHOWN_MAX = 1_000;
const COLOURS = 8;
/** The page of a stack shows this many lines, unless the stack has more tasks than that. */
const RECENT_MAX = 100;
const RECENT_TAIL = '20';
const LAST_LINES = 10;
/** Their IDs must fit into an address. */
const SERVICES_MAX = 200;

/** @type {{subject: string, stream: EventSource | null, count: number, lines: LogLine[], end: string | null, tasks: Map<string, number>}} */
const log = { subject: '', stream: null, count: 0, lines: [], end: null, tasks: new Map() };

/** Whether the page that is being drawn shows logs. */
let isShown = false;

/** @param {string} subject the query of the stream; empty for none */
function follow(subject) {
  isShown = Boolean(subject);
  if (log.subject === subject) return;
  log.stream?.close();
  Object.assign(log, { subject, stream: null, count: 0, lines: [], end: null, tasks: new Map() });
  if (!subject) return;
  const stream = new EventSource(`/api/logs?${subject}`);
  log.stream = stream;
  stream.addEventListener('lines', (event) => {
    let last = log.lines.at(-1)?.at ?? 0;
    let isSorted = true;
    for (const [at, task, kind, text] of JSON.parse(event.data)) {
      isSorted &&= at >= last;
      last = at;
      if (!log.tasks.has(task)) log.tasks.set(task, log.tasks.size % COLOURS);
      log.count += 1;
      log.lines.push({ number: log.count, at, task, kind, text });
    }
    // At the beginning the lines of one task come after those of another.
    if (!isSorted) log.lines.sort((a, b) => a.at - b.at || a.number - b.number);
    if (log.lines.length > LINES_MAX) log.lines.splice(0, log.lines.length - LINES_MAX);
    redraw();
  });
  stream.addEventListener('end', (event) => {
    stream.close();
    log.end = JSON.parse(event.data);
    redraw();
  });
  stream.addEventListener('error', () => {
    stream.close();
    log.end ??= 'the connection was lost; open the page again';
    redraw();
  });
}

/** Ends the stream if the page that was just drawn has no logs. */
export function leaveLogs() {
  if (!isShown) follow('');
  isShown = false;
}

/** Browsers allow only a few streams for each site, so a hidden page keeps only logs that were asked for. */
export function pauseRecentLogs() {
  if (document.hidden && location.pathname !== path('logs')) follow('');
  redraw();
}

/** @param {import('../types.js').Service[]} services */
const idsOf = (services) =>
  services
    .slice(0, SERVICES_MAX)
    .map(({ id }) => id)
    .join();

/** @param {LogLine} line */
function origin(line) {
  const task = swarm.tables.task.get(line.task);
  return task ? nameOf(task) : line.task.slice(0, 12);
}

/** @param {LogLine[]} lines */
function save(lines) {
  const text = lines.map((line) => `${new Date(line.at).toISOString()} ${origin(line)} ${line.text}\n`);
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob(text, { type: 'text/plain' }));
  link.download = 'skep.log';
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 1_000);
}

/** Stays at the end, unless somebody has scrolled up. @param {HTMLElement} element */
function stayAtEnd(element) {
  const wasAtEnd =
    element.dataset.height === undefined ||
    element.scrollTop + element.clientHeight >= Number(element.dataset.height) - 40;
  element.dataset.height = String(element.scrollHeight);
  if (wasAtEnd) element.scrollTop = element.scrollHeight;
}

/** @param {LogLine[]} shown */
const lineViews = (shown) =>
  h(
    'div.log',
    { key: log.subject, tabindex: '0', role: 'log', 'aria-label': 'Lines', 'aria-live': 'off', ref: stayAtEnd },
    shown.map((line) =>
      h(
        'div',
        { key: line.number, class: line.kind },
        h('time', null, clock(line.at)),
        h(`span.from.colour-${log.tasks.get(line.task)}`, null, line.kind === 'notice' ? 'managers' : origin(line)),
        h('bdi', null, line.text),
      ),
    ),
  );

const streamEnd = () =>
  log.end !== null &&
  h('p.nothing', { role: 'status' }, log.end ? `The stream has ended: ${log.end}.` : 'The stream has ended.');

/** The last lines of a stack's services. @param {string} stack @param {import('../types.js').Service[]} services */
export function recentLogs(stack, services) {
  if (!services.length) return null;
  const link = h('a', { href: path('logs', '', { stack }) }, 'Search and save');
  if (services.flatMap(({ id }) => tasksOfService(id)).length > RECENT_MAX)
    return section('Logs', link, nothing('It has too many tasks to show their logs here.'));
  follow(new URLSearchParams({ service: idsOf(services), tail: RECENT_TAIL }).toString());
  const lines = log.lines.slice(-RECENT_MAX);
  const views = lines.length ? h('div.recent', null, lineViews(lines)) : log.end === null && nothing('No lines yet.');
  return section('Logs', link, views, streamEnd());
}

/** The end of a task's output, as far as the page has it. @param {string} task */
export const lastLines = (task) =>
  log.lines
    .filter((line) => line.task === task)
    .slice(-LAST_LINES)
    .map(({ text }) => text)
    .join('\n');

export function logsPage() {
  const stack = stacks().find(({ name }) => name === chosen('stack'));
  const service = stack ? idsOf(stack.services) : chosen('service');
  const task = chosen('task');
  follow(
    service || task
      ? new URLSearchParams({ ...(task ? { task } : { service }), tail: chosen('tail') || '200' }).toString()
      : '',
  );
  const matches = matcher(chosen('q'));
  const found = log.lines.filter((line) => matches(line.text));
  const shown = found.slice(-SHOWN_MAX);
  const picked = swarm.tables.task.get(task);
  const unpicked = stack ? `Stack ${stack.name}` : 'Choose a service';
  const services = [...swarm.tables.service.values()].sort(byName);
  return [
    heading(
      'Logs',
      log.subject && h('span.count', null, plural(found.length, 'line')),
      found.length > 0 && h('button', { type: 'button', on: { click: () => save(found) } }, icon('down'), 'Save'),
    ),
    h(
      'div.filters',
      null,
      h(
        'select',
        {
          'aria-label': 'Service',
          on: {
            change: (/** @type {Event} */ event) =>
              choose({ service: /** @type {HTMLSelectElement} */ (event.target).value, task: '', stack: '' }),
          },
        },
        h('option', { value: '', selected: Boolean(stack) || !service }, picked ? nameOf(picked) : unpicked),
        services.map((one) =>
          h('option', { key: one.id, value: one.id, selected: !stack && one.id === service }, one.name),
        ),
      ),
      filterField('Search'),
      choice('tail', 'Lines of each task', [
        ['200', 'Last 200'],
        ['2000', 'Last 2,000'],
        ['10000', 'Last 10,000'],
      ]),
    ),
    log.lines.length > 0 &&
      !found.length &&
      nothing(
        `None of the last ${plural(log.lines.length, 'line')} matches the search. Change it, or load more lines.`,
      ),
    !log.subject ? nothing('Choose a service, or open the logs of a task from its page.') : lineViews(shown),
    streamEnd(),
  ];
}
