// What happened, the newest first. Failures of one service that follow each other are one line.

/** @import {SwarmEvent} from '../types.js' */
/** @import {Child} from '../dom.js' */

import { h } from '../dom.js';
import { glyph } from '../icons.js';
import { choice, filterField, heading, linkTo, matcher } from '../parts.js';
import { contains, range, rangeChoice } from '../range.js';
import { chosen } from '../route.js';
import { computed, swarm } from '../swarm.js';
import { count, table } from '../table.js';
import { capitalized, clock, plural, time } from '../words.js';

/** @typedef {SwarmEvent & {same: number}} Line */

/** @param {SwarmEvent} event */
function level({ kind, action, changes }) {
  const news = changes?.['state.new'] ?? changes?.['updatestate.new'] ?? '';
  if (changes?.['canary.new']) return 'busy';
  if (kind === 'task' || news === 'down' || news === 'disconnected' || news.endsWith('paused')) return 'bad';
  if (news === 'updating' || news === 'rollback_started') return 'busy';
  return action === 'remove' ? 'off' : 'ok';
}

/** What has changed: "image nginx:1 → nginx:2". @param {Record<string, string>} changes */
function changed(changes) {
  // Canaries that wait for their promotion are stored as a paused update.
  if (changes['canary.new']) return changes['canary.new'];
  const names = new Set(
    Object.keys(changes)
      .filter((key) => key !== 'name')
      .map((key) => key.replace(/\.(old|new)$/, '')),
  );
  return [...names]
    .map((name) => {
      if (name === 'canary') return 'canary step ended';
      if (name === 'leader') return changes['leader.new'] === 'true' ? 'leads now' : 'no longer leads';
      const [before, after] = [changes[`${name}.old`], changes[`${name}.new`]].map((value) =>
        value?.replace(/@sha256:.*/, '').replace('_', ' '),
      );
      if (name === 'updatestate')
        return after?.startsWith('rollback')
          ? after
          : `update ${after === 'updating' ? 'started' : (after ?? 'replaced')}`;
      return `${name} ${before ? `${before} → ` : ''}${after ?? 'none'}`;
    })
    .join(', ');
}

/** @param {Line} event @returns {Child} */
function text(event) {
  if (event.kind === 'task') {
    const what = event.same > 1 ? plural(event.same, 'failure') : event.action;
    return [
      linkTo('service', event.service),
      event.same === 1 && event.slot ? `.${event.slot}` : '',
      ` ${what}`,
      event.same === 1 && event.node ? [' on ', linkTo('node', event.node)] : '',
      `: ${event.error}`,
    ];
  }
  const isLinked = event.kind === 'node' || event.kind === 'service';
  const name = event.changes?.name ?? event.id;
  const object =
    isLinked && swarm.tables[/** @type {'node'} */ (event.kind)].has(event.id)
      ? linkTo(/** @type {'node'} */ (event.kind), event.id)
      : h('bdi', null, name);
  const verb = { create: ' created', remove: ' removed' }[event.action] ?? `: ${changed(event.changes ?? {})}`;
  return [`${capitalized(event.kind)} `, object, verb];
}

/** Whether it is about a config in which Skep keeps the history of a stack. @param {SwarmEvent} event */
const isInternal = ({ kind, changes }) => kind === 'config' && /\.deployment-\d+(\.\d+)?$/.test(changes?.name ?? '');

const lines = computed((tables) => {
  const matches = matcher(chosen('q'));
  const kind = chosen('kind');
  const within = range();
  const nameOf = (/** @type {SwarmEvent} */ event) =>
    event.changes?.name ??
    `${tables.service.get(event.service ?? '')?.name} ${tables.node.get(event.node ?? '')?.name}`;
  const events = [...tables.event.values()]
    .filter(
      (event) =>
        contains(within, event.at) &&
        !isInternal(event) &&
        (!kind || event.kind === kind) &&
        matches(`${event.kind} ${event.action} ${nameOf(event)} ${event.error ?? changed(event.changes ?? {})}`),
    )
    .sort((a, b) => b.at - a.at);
  /** @type {Line[]} */
  const found = [];
  for (const event of events) {
    const last = found.at(-1);
    if (last && event.kind === 'task' && last.service === event.service && last.error === event.error) last.same += 1;
    else found.push({ ...event, same: 1 });
  }
  return { all: events.length, found };
});

/** @type {import('../table.js').Column<Line>[]} */
const COLUMNS = [
  {
    name: 'Time',
    width: '104px',
    cell: (event) => h('time', { title: time(event.at), datetime: new Date(event.at).toISOString() }, clock(event.at)),
  },
  { name: 'Event', cell: (event) => h('span.event', null, glyph(level(event)), h('span', null, text(event))) },
];

export function eventsPage() {
  const { all, found } = lines();
  return [
    heading('Events', count(all, all, 'events')),
    h(
      'div.filters',
      null,
      filterField('Name, kind or error'),
      choice('kind', 'Kind', [
        ['', 'All'],
        ['task', 'Failures'],
        ['service', 'Services'],
        ['node', 'Nodes'],
      ]),
      rangeChoice(),
    ),
    table('Events', COLUMNS, found, 'No events in this period.'),
  ];
}
