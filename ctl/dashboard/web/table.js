// A table that can have any number of rows: only those that can be seen are in the document.

/** @import {Child, View} from './dom.js' */

import { h } from './dom.js';
import { redraw } from './frame.js';
import { chosen, withChoices } from './route.js';
import { nothing } from './parts.js';
import { number, plural } from './words.js';

/**
 * A minor column is left out on screens of medium width. On narrow ones, the cells of a row are stacked, and all are
 * shown. `sort` gives what it is sorted by.
 * @template T
 * @typedef {{name: string, isMinor?: boolean, width?: string, isNumber?: boolean, cell: (row: T) => Child,
 *   sort?: (row: T) => string | number}} Column
 */

/** Of a row that has not been drawn yet; as in `parts.css` for one line. */
const ROW_HEIGHT = 34;
/** Rows above and below the screen, for scrolling. */
const MARGIN = 12;
/** Without a document to measure, the first rows are drawn. A table with no more rows is always drawn whole. */
const FIRST_ROWS = 40;

/** Where each table was drawn last, and the heights of the rows that it has had. @type {Map<string, {body: HTMLElement, heights: number[]}>} */
const drawn = new Map();

addEventListener('scroll', redraw, { passive: true });
addEventListener('resize', redraw);

/** @param {string} name @param {HTMLElement} body */
function remember(name, body) {
  if (drawn.get(name)?.body !== body) drawn.set(name, { body, heights: [] });
}

/** Which rows are drawn, and the heights of the others above and below them. @param {string} name @param {number} count */
function visible(name, count) {
  const { body, heights = [] } = drawn.get(name) ?? {};
  let [first, last] = [0, Math.min(count, FIRST_ROWS)];
  const heightOf = (/** @type {number} */ index) => heights[index] ?? ROW_HEIGHT;
  if (body?.isConnected && count > FIRST_ROWS) {
    for (const row of body.querySelectorAll('[aria-rowindex]'))
      heights[Number(row.getAttribute('aria-rowindex')) - 2] = row.getBoundingClientRect().height;
    let [index, top] = [0, body.getBoundingClientRect().top];
    while (index < count && top + heightOf(index) < 0) top += heightOf(index++);
    first = Math.max(0, index - MARGIN);
    while (index < count && top < innerHeight) top += heightOf(index++);
    last = Math.min(count, index + MARGIN);
  }
  let [above, below] = [0, 0];
  for (let index = 0; index < first; index += 1) above += heightOf(index);
  for (let index = last; index < count; index += 1) below += heightOf(index);
  return { first, last, above, below };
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
  const { first, last, above, below } = visible(name, rows.length);
  const space = (/** @type {string} */ key, /** @type {number} */ height) =>
    height > 0 &&
    h(
      'tr.space',
      { key, 'aria-hidden': 'true' },
      h('td', { colspan: columns.length, style: { height: `${height}px` } }),
    );
  const classes = (/** @type {Column<T>} */ column) =>
    [column.isMinor && 'minor', column.isNumber && 'number'].filter(Boolean).join(' ') || null;
  return h(
    'table.rows',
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
      { ref: (element) => remember(name, element) },
      space('above', above),
      rows.slice(first, last).map((row, index) =>
        h(
          'tr',
          { key: `${row.key ?? row.id}`, 'aria-rowindex': first + index + 2 },
          columns.map((column, place) =>
            h(
              place ? 'td' : 'th',
              { key: column.name, scope: place ? null : 'row', class: classes(column), 'data-name': column.name },
              column.cell(row),
            ),
          ),
        ),
      ),
      space('below', below),
    ),
  );
}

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
