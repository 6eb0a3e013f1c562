// Draws the map of nodes and tasks: only what is on the screen, and all tiles of a colour at once.

/** @import {Cell, Layout} from './topology-layout.js' */
/** @import {Task} from './types.js' */

import { serviceHealth } from './health.js';
import { nameOf, levelOf } from './pages/tasks.js';
import { swarm } from './swarm.js';

/** Hues of services; neighbours in the list are far apart. */
const HUES = [210, 30, 150, 330, 270, 90, 185, 0, 240, 50, 300, 120];

/** @type {Record<string, string>} */
const SHAPES = { ok: 'fill', busy: 'half', warn: 'ring', bad: 'cross' };

/** @param {string} id */
function hueOf(id) {
  let sum = 0;
  for (let index = 0; index < id.length; index += 1) sum = (sum * 31 + id.charCodeAt(index)) >>> 0;
  return HUES[sum % HUES.length];
}

/** Whether the service of a task is in trouble. @param {Task} task */
function isTroubled(task) {
  const service = swarm.tables.service.get(task.service);
  return service !== undefined && serviceHealth(service).level === 'bad';
}

/**
 * @param {HTMLCanvasElement} canvas
 * @param {Layout} layout
 * @param {{top: number, height: number, byService: boolean, pointed: Task | undefined, selected: string | undefined}} view
 */
export function draw(canvas, layout, view) {
  const scale = devicePixelRatio;
  const width = canvas.clientWidth;
  if (canvas.width !== Math.round(width * scale) || canvas.height !== Math.round(view.height * scale)) {
    canvas.width = Math.round(width * scale);
    canvas.height = Math.round(view.height * scale);
  }
  const context = /** @type {CanvasRenderingContext2D} */ (canvas.getContext('2d'));
  const style = getComputedStyle(canvas);
  // The colours of the theme, as the canvas needs them.
  const colour = (/** @type {string} */ name) => style.getPropertyValue(`--${name}`);
  const isDark = matchMedia('(prefers-color-scheme: dark)').matches;
  const resolved = Object.fromEntries(
    [
      'ink',
      'soft',
      'line',
      'surface',
      'link',
      'bad',
      'bad-surface',
      'fill-ok',
      'fill-busy',
      'fill-warn',
      'fill-bad',
      'fill-off',
    ].map((name) => [name, resolve(colour(name), isDark)]),
  );
  context.setTransform(scale, 0, 0, scale, 0, 0);
  context.clearRect(0, 0, width, view.height);
  context.translate(0, -view.top);
  context.textBaseline = 'middle';
  const seen = layout.cells.filter((cell) => cell.y + cell.height > view.top && cell.y < view.top + view.height);
  seen.forEach((cell) => drawNode(context, layout, cell, resolved, cell.id === view.selected, style.fontFamily));
  drawTiles(context, layout, seen, resolved, view, isDark, style.fontFamily);
  if (!layout.hasNames) drawMarks(context, seen, resolved, style.fontFamily);
}

/** One of the two colours of `light-dark()`. @param {string} value @param {boolean} isDark */
function resolve(value, isDark) {
  const both = /light-dark\(([^,]+),([^)]+)\)/.exec(value);
  return (both ? both[isDark ? 2 : 1] : value).trim();
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Layout} layout
 * @param {Cell} cell
 * @param {Record<string, string>} colours
 * @param {boolean} isSelected
 * @param {string} font
 */
function drawNode(context, layout, cell, colours, isSelected, font) {
  const isBad = cell.level === 'bad' || cell.level === 'warn';
  if (isBad && cell.id) {
    context.fillStyle = colours['bad-surface'];
    context.fillRect(cell.x - 3, cell.y - 3, cell.width + 6, cell.height + 6);
  }
  if (isSelected) {
    context.strokeStyle = colours.link;
    context.lineWidth = 2;
    context.strokeRect(cell.x - 3, cell.y - 3, cell.width + 6, cell.height + 6);
  }
  if (layout.hasNames) {
    context.font = `${isBad ? 600 : 500} 11px ${font}`;
    context.fillStyle = isBad ? colours.bad : cell.level === 'off' ? colours.soft : colours.ink;
    context.fillText(fitted(context, `${cell.marks} ${cell.name}`.trim(), cell.width), cell.x, cell.y + 7);
  } else {
    context.fillStyle = isBad ? colours['fill-bad'] : cell.level === 'off' ? colours['fill-off'] : colours.line;
    context.fillRect(cell.x, cell.y, cell.width, 2);
  }
}

/** A map without names has no room above the tiles, so the marks cover the first ones. @param {CanvasRenderingContext2D} context @param {Cell[]} cells @param {Record<string, string>} colours @param {string} font */
function drawMarks(context, cells, colours, font) {
  context.font = `600 10px ${font}`;
  for (const { marks, level, x, y } of cells.filter((cell) => cell.marks)) {
    context.fillStyle = colours.surface;
    context.fillRect(x, y, context.measureText(marks).width + 2, 11);
    context.fillStyle = level === 'bad' || level === 'warn' ? colours.bad : colours.ink;
    context.fillText(marks, x + 1, y + 6);
  }
}

/** As much of a text as there is room for. @param {CanvasRenderingContext2D} context @param {string} text @param {number} width */
function fitted(context, text, width) {
  if (context.measureText(text).width <= width) return text;
  let end = Math.max(1, Math.floor((text.length * width) / context.measureText(text).width) - 1);
  while (end > 1 && context.measureText(`${text.slice(0, end)}…`).width > width) end -= 1;
  return `${text.slice(0, end)}…`;
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Layout} layout
 * @param {Cell[]} cells
 * @param {Record<string, string>} colours
 * @param {{byService: boolean, pointed: Task | undefined}} view
 * @param {boolean} isDark
 * @param {string} font
 */
function drawTiles(context, layout, cells, colours, view, isDark, font) {
  const height = layout.rowHeight - layout.space;
  const width = layout.size - layout.space;
  /** Tiles by shape and colour. @type {Map<string, number[]>} */
  const tiles = new Map();
  const placesOf = (/** @type {string} */ style) => {
    const places = tiles.get(style) ?? [];
    tiles.set(style, places);
    return places;
  };
  const others = placesOf(`fill ${colours.line}`);
  const listOf = (/** @type {Task} */ task, /** @type {string} */ level) => {
    const shape = SHAPES[level] ?? 'dot';
    if (view.byService) return placesOf(`${shape} hsl(${hueOf(task.service)} ${isDark ? '42% 58%' : '52% 52%'})`);
    return placesOf(`${shape} ${colours[`fill-${isTroubled(task) ? 'bad' : level}`] ?? colours['fill-off']}`);
  };
  /** The lists of a service by level: there are many tasks, and few of these. @type {Map<string, Record<string, number[]>>} */
  const lists = new Map();
  for (const { tasks, isMatch, across, x, y } of cells) {
    for (let index = 0; index < tasks.length; index += 1) {
      const task = tasks[index];
      let byLevel = lists.get(task.service);
      if (!byLevel) lists.set(task.service, (byLevel = {}));
      const level = levelOf(task);
      const places = isMatch[index] ? (byLevel[level] ??= listOf(task, level)) : others;
      places.push(x + (index % across) * layout.size, y + layout.head + Math.floor(index / across) * layout.rowHeight);
    }
  }
  for (const [style, places] of tiles) {
    const [shape, ...colour] = style.split(' ');
    context.fillStyle = colour.join(' ');
    for (let at = 0; at < places.length; at += 2) {
      if (layout.hasTaskNames) {
        // A card with its state at the edge, so that the name can be read.
        /** @type {string} */
        const colourOfState = colour.join(' ');
        context.fillStyle = colours.surface;
        context.fillRect(places[at], places[at + 1], width, height);
        context.fillStyle = colourOfState;
        drawShape(context, shape, places[at], places[at + 1], 8, height);
      } else drawShape(context, shape, places[at], places[at + 1], width, height);
    }
  }
  if (layout.hasTaskNames) {
    context.font = `500 12px ${font}`;
    for (const cell of cells) {
      cell.tasks.forEach((task, index) => {
        context.fillStyle = cell.isMatch[index] ? colours.ink : colours.soft;
        context.fillText(
          fitted(context, nameOf(task), width - 22),
          cell.x + (index % cell.across) * layout.size + 15,
          cell.y + layout.head + Math.floor(index / cell.across) * layout.rowHeight + height / 2 + 1,
        );
      });
    }
  }
  for (const cell of cells) {
    const index = view.pointed ? cell.tasks.indexOf(view.pointed) : -1;
    if (index < 0) continue;
    context.strokeStyle = colours.ink;
    context.lineWidth = 1.5;
    context.strokeRect(
      cell.x + (index % cell.across) * layout.size - 1,
      cell.y + layout.head + Math.floor(index / cell.across) * layout.rowHeight - 1,
      width + 2,
      height + 2,
    );
  }
}

/**
 * Running tasks are whole, starting ones half, waiting ones a frame, and those that are to end a dot.
 * @param {CanvasRenderingContext2D} context
 * @param {string} shape
 * @param {number} x
 * @param {number} y
 * @param {number} width
 * @param {number} height
 */
function drawShape(context, shape, x, y, width, height) {
  if (shape === 'fill') context.fillRect(x, y, width, height);
  else if (shape === 'half') {
    context.fillRect(x, y + height / 2, width, height / 2);
    context.fillRect(x, y, width, 1);
  } else if (shape === 'ring' || shape === 'cross') {
    context.fillRect(x, y, width, 1);
    context.fillRect(x, y + height - 1, width, 1);
    context.fillRect(x, y, 1, height);
    context.fillRect(x + width - 1, y, 1, height);
    if (shape === 'cross') context.fillRect(x + width / 4, y + height / 4, width / 2, height / 2);
  } else context.fillRect(x + width / 3, y + height / 3, Math.max(1, width / 3), Math.max(1, height / 3));
}
