// A table that can have any number of rows: only those that can be seen are in the document.

/** @import {Child, View} from './dom.js' */

import { h } from './dom.js';
import { redraw } from './frame.js';
import { chosen, withChoices } from './route.js';
import { nothing } from './parts.js';
import { number, plural } from './words.js';

/**
 * `rank` is how important a column is on a small screen: 1 always stays, 3 goes first. `sort` gives what it is sorted by.
 * @template T
 * @typedef {{name: string, rank?: 1 | 2 | 3, width?: string, isNumber?: boolean, cell: (row: T) => Child,
 *   sort?: (row: T) => string | number}} Column
 */

/** As in `parts.css`. */
const ROW_HEIGHT = 34;
/** Rows above and below the screen, for scrolling. */
const MARGIN = 12;
/** Without a document to measure, the first rows are drawn. */
const FIRST_ROWS = 40;

/** Where each table was drawn last. @type {Map<string, HTMLElement>} */
const bodies = new Map();

addEventListener('scroll', redraw, { passive: true });
addEventListener('resize', redraw);

/** Which rows can be seen. @param {string} name @param {number} count */
function visible(name, count) {
  const body = bodies.get(name);
  if (!body?.isConnected) return { first: 0, last: Math.min(count, FIRST_ROWS) };
  const top = -body.getBoundingClientRect().top / ROW_HEIGHT;
  const first = Math.max(0, Math.min(count, Math.floor(top)) - MARGIN);
  return { first, last: Math.min(count, Math.max(0, Math.ceil(top + innerHeight / ROW_HEIGHT)) + MARGIN) };
}

/**
 * @template {{id?: string, key?: string}} T
 * @param {string} name for people who hear it
 * @param {Column<T>[]} columns
 * @param {T[]} rows
 * @param {string} [empty] what stands there without rows
 * @returns {View}
 */
export function table(name, columns, rows, empty = 'Nothing here.') {
  if (!rows.length) return nothing(empty);
  const [by, isDown] = chosen('sort').startsWith('-') ? [chosen('sort').slice(1), true] : [chosen('sort'), false];
  const sorted = columns.find((column) => column.name === by && column.sort);
  if (sorted?.sort) rows = sortedBy(rows, sorted.sort, isDown, chosen('sort'));
  const { first, last } = visible(name, rows.length);
  const space = (/** @type {string} */ key, /** @type {number} */ count) =>
    count > 0 &&
    h(
      'tr.space',
      { key, 'aria-hidden': 'true' },
      h('td', { colspan: columns.length, style: { height: `${count * ROW_HEIGHT}px` } }),
    );
  const classes = (/** @type {Column<T>} */ column) =>
    `rank-${column.rank ?? 2}${column.isNumber ? ' number' : ''}${column.width?.endsWith('px') ? ' fixed' : ''}`;
  return h(
    'table',
    // All rows of a short table are always drawn, so they may be of any height.
    { key: name, class: rows.length <= MARGIN ? 'short' : null, 'aria-label': name, 'aria-rowcount': rows.length + 1 },
    h(
      'thead',
      null,
      h(
        'tr',
        { 'aria-rowindex': 1 },
        columns.map((column) => {
          const isSorted = column === sorted;
          const next = isSorted && !isDown ? `-${column.name}` : column.name;
          return h(
            'th',
            {
              key: column.name,
              scope: 'col',
              class: classes(column),
              style: column.width ? { width: column.width } : {},
              'aria-sort': isSorted ? (isDown ? 'descending' : 'ascending') : null,
            },
            column.sort
              ? h('a', { href: withChoices({ sort: next }) }, column.name, isSorted && (isDown ? ' ↓' : ' ↑'))
              : column.name,
          );
        }),
      ),
    ),
    h(
      'tbody',
      { ref: (element) => bodies.set(name, element) },
      space('above', first),
      rows.slice(first, last).map((row, index) =>
        h(
          'tr',
          { key: `${row.key ?? row.id}`, 'aria-rowindex': first + index + 2 },
          columns.map((column, place) =>
            h(
              place ? 'td' : 'th',
              { key: column.name, scope: place ? null : 'row', class: classes(column) },
              titled(column.cell(row)),
            ),
          ),
        ),
      ),
      space('below', rows.length - last),
    ),
  );
}

/** A cell may cut its text off. @param {Child} cell */
const titled = (cell) => (typeof cell === 'string' ? h('span', { title: cell }, cell) : cell);

/** Rows that were sorted before, so that scrolling does not sort them again. @type {WeakMap<object, {by: string, rows: any[]}>} */
const known = new WeakMap();

/**
 * @template T
 * @param {T[]} rows
 * @param {(row: T) => string | number} value
 * @param {boolean} isDown
 * @param {string} by
 * @returns {T[]}
 */
function sortedBy(rows, value, isDown, by) {
  const before = known.get(rows);
  if (before?.by === by) return before.rows;
  const sign = isDown ? -1 : 1;
  const keyed = rows.map((row) => ({ row, value: value(row) }));
  keyed.sort((a, b) => sign * compare(a.value, b.value));
  const sorted = keyed.map(({ row }) => row);
  known.set(rows, { by, rows: sorted });
  return sorted;
}

const names = new Intl.Collator('en', { numeric: true, sensitivity: 'base' });

/**
 * Names with numbers in them are in the order of the numbers.
 * @param {string | number} a
 * @param {string | number} b
 */
export const compare = (a, b) =>
  typeof a === 'string' && typeof b === 'string' ? names.compare(a, b) : Number(a) - Number(b);

/** @param {{name: string}} a @param {{name: string}} b */
export const byName = (a, b) => names.compare(a.name, b.name);

/** How many of all rows the filter leaves. @param {number} shown @param {number} all @param {string} nouns */
export const count = (shown, all, nouns) =>
  h(
    'span.count',
    { role: 'status' },
    `${shown === all ? '' : `${number(shown)} of `}${plural(all, nouns.slice(0, -1))}`,
  );
