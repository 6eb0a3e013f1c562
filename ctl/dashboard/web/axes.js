// The scale of a plot, and the labels of its axes. They are text beside the drawing, which is stretched.

import { h } from './dom.js';
import { clock } from './words.js';

/**
 * The top of an axis that has room for `highest`, and whose half is a round number too.
 * @param {number} highest
 * @param {number} least The lowest top.
 * @param {boolean} isBytes
 */
export function axisTop(highest, least, isBytes) {
  const wanted = Math.max(highest, least);
  if (isBytes) return 2 ** Math.ceil(Math.log2(wanted));
  const magnitude = 10 ** Math.floor(Math.log10(wanted));
  return ([1, 2, 4, 6, 8].find((step) => step * magnitude >= wanted) ?? 10) * magnitude;
}

/** @param {number} top @param {(value: number) => string} written */
export const valueAxis = (top, written) =>
  h(
    'div.value-axis',
    null,
    [top, top / 2, 0].map((value) => h('span', null, written(value))),
  );

/** @param {number} start @param {number} end */
export const timeAxis = (start, end) =>
  h(
    'div.time-axis',
    null,
    [start, (start + end) / 2, end].map((at) => h('span', null, clock(at))),
  );
