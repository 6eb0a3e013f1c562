// The difference between two texts, line by line.

import { h } from './dom.js';

/**
 * `number` is that of the line in the new text, or for a removed line in the old one. `followsGap` if
 * unchanged lines before it are left out.
 * @typedef {{sign: ' ' | '-' | '+', number: number, text: string, followsGap?: boolean}} Line
 */

/** Unchanged lines that are shown around a change. */
const CONTEXT = 2;
/** Comparing takes a cell for each pair of lines. Beyond this, the changed part is shown as replaced. */
const CELLS_MAX = 4_000_000;

/** @param {string} text */
const linesOf = (text) => (text ? text.replace(/\r?\n$/, '').split(/\r?\n/) : []);

/**
 * For each pair of positions, the length of the longest common subsequence of what follows.
 * @param {string[]} old
 * @param {string[]} wanted
 * @returns {(from: number, to: number) => number}
 */
function commonLengths(old, wanted) {
  if (old.length * wanted.length > CELLS_MAX) return () => 0;
  const width = wanted.length + 1;
  const cells = new Uint16Array((old.length + 1) * width);
  const at = (/** @type {number} */ from, /** @type {number} */ to) => cells[from * width + to];
  for (let from = old.length - 1; from >= 0; from -= 1) {
    for (let to = wanted.length - 1; to >= 0; to -= 1) {
      const isSame = old[from] === wanted[to];
      cells[from * width + to] = isSame ? at(from + 1, to + 1) + 1 : Math.max(at(from + 1, to), at(from, to + 1));
    }
  }
  return at;
}

/**
 * The changed lines, with those around them. A line ending is no change.
 * @param {string} before
 * @param {string} after
 * @returns {Line[]}
 */
export function changedLines(before, after) {
  const [old, wanted] = [linesOf(before), linesOf(after)];
  const shorter = Math.min(old.length, wanted.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === wanted[head]) head += 1;
  while (head + tail < shorter && old.at(-1 - tail) === wanted.at(-1 - tail)) tail += 1;
  const [oldEnd, wantedEnd] = [old.length - tail, wanted.length - tail];
  const common = commonLengths(old.slice(head, oldEnd), wanted.slice(head, wantedEnd));
  /** @type {Line[]} */
  const lines = [];
  for (let [from, to] = [0, 0]; from < old.length || to < wanted.length;) {
    const [hasOld, hasNew] = [from < oldEnd, to < wantedEnd];
    if (hasOld === hasNew && old[from] === wanted[to]) {
      from += 1;
      lines.push({ sign: ' ', number: to + 1, text: wanted[to++] });
    } else if (hasOld && (!hasNew || common(from + 1 - head, to - head) >= common(from - head, to + 1 - head))) {
      lines.push({ sign: '-', number: from + 1, text: old[from++] });
    } else {
      lines.push({ sign: '+', number: to + 1, text: wanted[to++] });
    }
  }
  const isNearChange = (/** @type {number} */ at) =>
    lines.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1).some(({ sign }) => sign !== ' ');
  return lines.flatMap((line, at) =>
    isNearChange(at) ? [{ ...line, followsGap: at > 0 && !isNearChange(at - 1) }] : [],
  );
}

const TAGS = { ' ': 'span', '-': 'del', '+': 'ins' };

/** Nothing if the texts are the same. @param {string} name @param {string} before @param {string} after */
export function textDifference(name, before, after) {
  const lines = changedLines(before, after);
  return (
    lines.length > 0 &&
    h(
      'figure.changes',
      { key: name },
      h('figcaption', null, 'Changes of ', h('bdi', null, name)),
      h(
        'pre',
        { tabindex: '0' },
        lines.map(({ sign, number, text, followsGap }) =>
          h(TAGS[sign], { class: followsGap ? 'gap' : null }, h('i', null, number), `${sign} ${text}`),
        ),
      ),
    )
  );
}
