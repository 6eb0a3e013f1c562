// Numbers over time, as lines or areas. The last value stands beside the name; pointing at a time shows that one,
// and dragging over a time chooses it as the range.

/** @import {Sample} from './types.js' */

import { axisTop, timeAxis, valueAxis } from './axes.js';
import { h } from './dom.js';
import { redraw } from './frame.js';
import { chooseRange, contains, range } from './range.js';
import { swarm } from './swarm.js';
import { MINUTE, clock, number } from './words.js';

/**
 * Of what `isCount` counts, the whole time range has a sum; of other numbers the last one counts.
 * @template S
 * @typedef {{name: string, level: string, isCount?: boolean, value: (sample: S) => number}} Series
 */

/**
 * How values are written, and the lowest top of their axis.
 * @typedef {{written: (value: number) => string, least: number, isBytes?: boolean}} Unit
 */

const WIDTH = 600;
const HEIGHT = 72;
/** More time than this between two samples means that nobody took any. */
const GAP = 40_000;

const SHORTEST = 5 * MINUTE;
/** A drag over less than this share of a plot is a click. */
const DRAG_MIN = 0.01;

/** Where the pointer is, as a time; all plots show it. */
let pointedAt = 0;
/** Where a drag began, as a time. */
let pressedAt = 0;

/**
 * A plot of what the dashboard has counted in the swarm.
 * @param {string} name
 * @param {Series<Sample>[]} series
 */
export const plot = (name, series) =>
  plotOf([...swarm.tables.sample.values()], name, series, { written: number, least: 2 });

/**
 * Areas on top of each other, in the order of `series`.
 * @template {{at: number}} S
 * @param {S[]} known
 * @param {string} name
 * @param {Series<S>[]} series
 * @param {Unit} unit
 */
export function plotOf(known, name, series, { written, least, isBytes = false }) {
  const within = range();
  const { end } = within;
  const samples = known.filter((sample) => contains(within, sample.at)).sort((a, b) => a.at - b.at);
  // A dashboard that has just started shows what there is at its full width.
  const start = within.isFixed ? within.start : Math.max(within.start, Math.min(samples[0]?.at ?? end, end - SHORTEST));
  const sum = (/** @type {S} */ sample) => series.reduce((all, one) => all + one.value(sample), 0);
  const top = axisTop(Math.max(...samples.map(sum)), least, isBytes);
  const x = (/** @type {number} */ at) => Math.round((WIDTH * 10 * (at - start)) / (end - start)) / 10;
  const y = (/** @type {number} */ value) => Math.round((HEIGHT * 10 * (top - value)) / top) / 10;
  const shown = (pointedAt && samples.findLast((sample) => sample.at <= pointedAt)) || samples.at(-1);
  /** @param {PointerEvent} event */
  const point = (event) => {
    const box = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
    pointedAt = start + Math.max(0, Math.min(1, (event.clientX - box.left) / box.width)) * (end - start);
    redraw();
  };
  /** @param {PointerEvent} event */
  const press = (event) => {
    if (event.button) return;
    /** @type {Element} */ (event.currentTarget).setPointerCapture(event.pointerId);
    point(event);
    pressedAt = pointedAt;
  };
  const release = () => {
    const [from, to] = [Math.min(pressedAt, pointedAt), Math.max(pressedAt, pointedAt)];
    if (from && to - from > DRAG_MIN * (end - start)) chooseRange(from, to);
    leave();
  };
  const leave = () => {
    pointedAt = 0;
    pressedAt = 0;
    redraw();
  };
  const areas = series.map((one, index) => {
    const below = (/** @type {S} */ sample) =>
      series.slice(0, index).reduce((all, other) => all + other.value(sample), 0);
    const d = runs(samples)
      .map((run) => {
        const upper = run.map((sample) => `${x(sample.at)} ${y(below(sample) + one.value(sample))}`);
        const lower = run.map((sample) => `${x(sample.at)} ${y(below(sample))}`).reverse();
        return `M${upper.join('L')}L${lower.join('L')}Z`;
      })
      .join('');
    return h(`path.${one.level}`, { key: one.name, d });
  });
  const textOf = (/** @type {Series<S>} */ one) => {
    if (!shown) return '–';
    return written(
      one.isCount && !pointedAt ? samples.reduce((all, sample) => all + one.value(sample), 0) : one.value(shown),
    );
  };
  const values = shown ? series.map((one) => `${one.name} ${textOf(one)}`).join(', ') : 'no samples yet';
  return h(
    'figure.plot',
    { key: name },
    h(
      'figcaption',
      null,
      h('span.name', null, name),
      h(
        'span.values',
        null,
        series.map((one) =>
          h(
            'span',
            { key: one.name },
            series.length > 1 && h(`i.${one.level}`),
            series.length > 1 && `${one.name} `,
            h('b', null, textOf(one)),
          ),
        ),
      ),
      h('span.at', null, pointedAt && shown ? clock(shown.at) : ''),
    ),
    valueAxis(top, written),
    h(
      'svg',
      {
        viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
        preserveAspectRatio: 'none',
        role: 'img',
        'aria-label': `${name}: ${values}`,
        on: { pointermove: point, pointerdown: press, pointerup: release, pointerleave: leave },
      },
      areas,
      h('path.base', { d: [0, HEIGHT / 2, HEIGHT].map((line) => `M0 ${line}H${WIDTH}`).join('') }),
      pressedAt ? h('path.dragged', { d: `M${x(pressedAt)} 0V${HEIGHT}H${x(pointedAt)}V0Z` }) : null,
      pointedAt && shown ? h('path.pointer', { d: `M${x(shown.at)} 0V${HEIGHT}` }) : null,
    ),
    timeAxis(start, end),
  );
}

/**
 * Samples without a gap between them.
 * @template {{at: number}} S
 * @param {S[]} samples
 */
function runs(samples) {
  /** @type {S[][]} */
  const found = [];
  let last = -Infinity;
  for (const sample of samples) {
    if (sample.at - last > GAP) found.push([]);
    found[found.length - 1].push(sample);
    last = sample.at;
  }
  return found;
}
