// Where each node and each of its tasks stands on the map. Nothing here draws.

/** @import {Task} from './types.js' */

/**
 * A node, or with an empty `id` the tasks that have none. `isMatch` says of each task whether the filter finds it.
 * @typedef {{id: string, name: string, level: string, marks: string, tasks: Task[], isMatch: boolean[]}} Column
 * @typedef {Column & {x: number, y: number, width: number, height: number, across: number}} Cell
 *
 * `size` is that of a tile with the space around it; `head` the height above the tiles.
 * @typedef {{cells: Cell[], size: number, rowHeight: number, space: number, head: number, hasNames: boolean, hasTaskNames: boolean, height: number}} Layout
 */

/**
 * From the smallest to the largest: how high a tile is, and how wide a node is at least and at most. Tiles are squares,
 * but for the largest, which has room for names.
 */
const SCALES = [
  { tile: 4, space: 1, width: [30, 44], head: 5, gap: 6 },
  { tile: 6, space: 1, width: [42, 60], head: 5, gap: 8 },
  { tile: 9, space: 2, width: [76, 110], head: 18, gap: 12 },
  { tile: 14, space: 2, width: [110, 180], head: 20, gap: 14 },
  { tile: 22, space: 3, width: [150, 260], head: 22, gap: 16 },
];
export const SCALES_MAX = SCALES.length - 1;

/**
 * @param {Column[]} columns
 * @param {number} width
 * @param {number} scale index of `SCALES`
 * @returns {Layout}
 */
function layoutAt(columns, width, scale) {
  const {
    tile,
    space,
    width: [least, most],
    head,
    gap,
  } = SCALES[scale];
  const hasTaskNames = scale === SCALES_MAX;
  const nodes = columns.filter((column) => column.id);
  const perLine = Math.max(1, Math.min(nodes.length, Math.floor((width + gap) / (least + gap))));
  const cellWidth = Math.min(most, Math.floor((width + gap) / perLine) - gap);
  const size = (hasTaskNames ? cellWidth : tile) + space;
  /** @type {Cell[]} */
  const cells = [];
  let y = 0;
  /** @param {Column[]} line @param {number} lineWidth of each cell */
  const add = (line, lineWidth) => {
    const across = Math.max(1, Math.floor((lineWidth + space) / size));
    const rows = Math.max(1, ...line.map((column) => Math.ceil(column.tasks.length / across)));
    const height = head + rows * (tile + space);
    line.forEach((column, index) =>
      cells.push({ ...column, x: index * (cellWidth + gap), y, width: lineWidth, height, across }),
    );
    y += height + gap;
  };
  // Tasks without a node have a line of their own: there can be many.
  columns.filter((column) => !column.id).forEach((column) => add([column], width));
  for (let first = 0; first < nodes.length; first += perLine) add(nodes.slice(first, first + perLine), cellWidth);
  return { cells, size, rowHeight: tile + space, space, head, hasNames: head > 10, hasTaskNames, height: y };
}

/**
 * The largest scale at which everything fits on the screen, or the one that was chosen.
 * @param {Column[]} columns
 * @param {number} width
 * @param {number} height
 * @param {number} [chosen]
 * @returns {{layout: Layout, scale: number}}
 */
export function arrange(columns, width, height, chosen) {
  if (chosen !== undefined) return { layout: layoutAt(columns, width, chosen), scale: chosen };
  for (let scale = SCALES_MAX; scale > 0; scale -= 1) {
    const layout = layoutAt(columns, width, scale);
    if (layout.height <= height) return { layout, scale };
  }
  return { layout: layoutAt(columns, width, 0), scale: 0 };
}

/**
 * What stands at a place.
 * @param {Layout} layout
 * @param {number} x
 * @param {number} y
 * @returns {{cell: Cell, task: Task | undefined} | undefined}
 */
export function find(layout, x, y) {
  const cell = layout.cells.find((one) => x >= one.x && x < one.x + one.width && y >= one.y && y < one.y + one.height);
  if (!cell) return undefined;
  const row = Math.floor((y - cell.y - layout.head) / layout.rowHeight);
  const column = Math.floor((x - cell.x) / layout.size);
  return { cell, task: row >= 0 && column < cell.across ? cell.tasks[row * cell.across + column] : undefined };
}
