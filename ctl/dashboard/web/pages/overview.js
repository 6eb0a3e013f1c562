// Everything at a glance: the applications, what is wrong now, how much is in use, and what happened.

import { deployActions } from '../actions/deploy.js';
import { generalActions } from '../actions/services.js';
import { actionButton } from '../dialog.js';
import { h } from '../dom.js';
import { failuresByService, leader } from '../health.js';
import { connection } from '../live.js';
import { heading, nothing, section, status, when } from '../parts.js';
import { plot } from '../plot.js';
import { problemList } from '../problem-list.js';
import { problems } from '../problems.js';
import { rangeChoice } from '../range.js';
import { chosen, path } from '../route.js';
import { swarm } from '../swarm.js';
import { plural } from '../words.js';
import { applicationsSection } from './applications.js';
import { loadTiles, tiles } from './tiles.js';

/** Advice that is shown; problems are all shown. */
const HINTS_MAX = 6;
const FAILURES_SHOWN = 8;

function failures() {
  const found = [...failuresByService()].sort(([, a], [, b]) => b.last.at - a.last.at);
  if (!found.length) return nothing('No task has failed.');
  return h(
    'ul.lines',
    null,
    found.slice(0, FAILURES_SHOWN).map(([id, { count, last }]) => {
      const service = swarm.tables.service.get(id);
      return h(
        'li',
        { key: id },
        h(
          'div',
          null,
          service ? h('a', { href: path('services', id) }, service.name) : 'A removed service',
          ` ${plural(count, 'failure')}`,
          h('p', null, last.error),
        ),
        when(last.at),
      );
    }),
  );
}

/** The server's summary, unless the page has lost it. */
function headline() {
  const known = connection.state === 'live' ? swarm.tables.headline.get('all') : undefined;
  return (
    known ?? { level: 'off', text: connection.state === 'live' ? 'Not checked yet' : 'Last known state', more: [] }
  );
}

export function overviewPage() {
  const all = problems();
  const [now, unchecked, hints] = [['bad', 'warn'], ['off'], ['hint']].map((levels) =>
    all.filter((problem) => levels.includes(problem.level)),
  );
  const name = leader()?.name;
  const isUsed = swarm.tables.service.size > 0;
  const { level, text, more } = headline();
  return [
    heading(
      status(level, text),
      h('span.count', null, [...more, name && `led by ${name}`].filter(Boolean).join(' · ')),
      [...deployActions(), ...generalActions().slice(0, isUsed ? 0 : 1)].map((action) => actionButton(action)),
    ),
    applicationsSection(),
    now.length > 0 && section('Needs attention', null, problemList(now)),
    unchecked.length > 0 && section('Could not be checked', null, problemList(unchecked, 'Unchecked')),
    section('Swarm', null, loadTiles(), tiles()),
    h(
      'div.columns',
      null,
      section(
        'Last hours',
        rangeChoice(),
        plot('Tasks', [
          { name: 'running', level: 'ok', value: (sample) => sample.running },
          { name: 'starting', level: 'busy', value: (sample) => sample.starting },
          { name: 'waiting', level: 'warn', value: (sample) => sample.waiting },
        ]),
        plot('Restarts', [{ name: 'restarts', level: 'bad', isCount: true, value: (sample) => sample.restarts }]),
        plot('Writes per second', [{ name: 'writes', level: 'plain', value: (sample) => sample.writes }]),
        plot('Elections', [{ name: 'elections', level: 'warn', isCount: true, value: (sample) => sample.elections }]),
        h(
          'a',
          { href: path('events', '', chosen('range') ? { range: chosen('range') } : {}) },
          'Events in this period',
        ),
      ),
      h(
        'div',
        null,
        section(
          'Failed in the last hour',
          h('a', { href: path('events', '', { kind: 'task' }) }, 'All events'),
          failures(),
        ),
        hints.length > 0 && section('Recommendations', null, problemList(hints.slice(0, HINTS_MAX), 'Recommendations')),
      ),
    ),
  ];
}
