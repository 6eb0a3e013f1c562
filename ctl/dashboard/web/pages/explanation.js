// Why tasks do not run, as `skep service explain` says it: filter by filter, with what would help.

import { ask } from '../command.js';
import { commandLine } from '../dialog.js';
import { h } from '../dom.js';
import { glyph } from '../icons.js';
import { linkTo, section, shares } from '../parts.js';
import { capitalized, plural } from '../words.js';

/** Tasks that are explained one by one. */
const TASKS_MAX = 5;
const NODES_MAX = 6;

/** @typedef {{NodeID: string, Hostname: string, Detail: string}} RejectedNode */
/** @typedef {{Filter: string, NodesTotal: number, NodesOnly: number, Nodes: RejectedNode[], Hint: string}} Rejection */
/** @typedef {{NodesTotal: number, NodesSuitable: number, Rejections: Rejection[], Hints: string[]}} Placement */
/** @typedef {{ID: string, Name: string, NodeID: string, State: string, Reason: string, Err: string, Hints: string[], Placement: number}} Explained */

/** @param {string[]} hints */
const hintList = (hints) =>
  hints.map((hint) => h('p.hint', { key: hint }, glyph('hint'), h('span', null, capitalized(hint))));

/** @param {Placement} placement @param {number} index */
const placementView = (placement, index) =>
  h(
    'div.placement',
    { key: index },
    h(
      'p',
      null,
      h('b', null, `${placement.NodesSuitable} of ${plural(placement.NodesTotal, 'node')}`),
      ' can take a task of this kind.',
    ),
    h(
      'ul.filters-explained',
      null,
      placement.Rejections.map((rejection) =>
        h(
          'li',
          { key: rejection.Filter },
          h(
            'div.filter-name',
            null,
            h('b', null, rejection.Filter.replace('-', ' ')),
            h('span', null, `rejects ${plural(rejection.NodesTotal, 'node')}`),
          ),
          shares([{ level: 'bad', count: rejection.NodesTotal }], placement.NodesTotal),
          h(
            'ul.nodes',
            null,
            rejection.Nodes.slice(0, NODES_MAX).map((node) =>
              h('li', { key: node.NodeID }, linkTo('node', node.NodeID), ` ${node.Detail}`),
            ),
            rejection.NodesTotal > NODES_MAX &&
              h('li', null, `and ${plural(rejection.NodesTotal - NODES_MAX, 'more node')}`),
          ),
          rejection.Hint && !placement.Hints.includes(rejection.Hint) && hintList([rejection.Hint]),
        ),
      ),
    ),
    hintList(placement.Hints),
  );

/**
 * @param {string} name of a service, or the ID of a task
 * @param {unknown} version changes when it should be asked for again
 */
export function explanation(name, version) {
  const words = ['service', 'explain', '--format=json', name];
  const { value, error } = ask(words, version);
  if (!value && !error) return section('Why', null, h('p.nothing', null, 'Asking the scheduler…'));
  if (error) return section('Why', null, h('p.failure', null, error));
  /** @type {{Notes: string[], Tasks: Explained[], Placements: Placement[]}} */
  const { Notes: notes, Tasks: tasks, Placements: placements } = value;
  const others = tasks.filter((task) => task.State !== 'running' && !task.Placement);
  const shownAbove = new Set(placements.flatMap((placement) => placement.Hints));
  return section(
    'Why',
    commandLine(words.filter((word) => !word.startsWith('--'))),
    notes.map((note) => h('p', { key: note }, capitalized(note))),
    placements.map(placementView),
    others.length > 0 &&
      h(
        'ul.lines',
        null,
        others
          .slice(0, TASKS_MAX)
          .map((task) =>
            h(
              'li',
              { key: task.ID },
              h(
                'div',
                null,
                h('a', { href: `/tasks/${task.ID}` }, h('bdi', null, task.Name)),
                ` ${task.State}`,
                task.NodeID && [' on ', linkTo('node', task.NodeID)],
                h(
                  'p',
                  null,
                  capitalized(task.Reason),
                  task.Err && !task.Reason.includes(task.Err) ? ` (${task.Err})` : '',
                ),
                hintList(task.Hints.filter((hint) => !shownAbove.has(hint))),
              ),
            ),
          ),
      ),
  );
}
