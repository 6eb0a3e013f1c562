// Small drawings. Each state has a shape of its own, so that nobody needs to tell colours apart.

import { h } from './dom.js';

/** @type {Record<string, string>} */
const LINES = {
  overview: 'M2.5 3h4.5v5H2.5zM9 3h4.5v3H9zM9 8h4.5v5H9zM2.5 10H7v3H2.5z',
  topology: 'M3 3v10M6.3 3v10M9.7 6v7M13 4v9',
  services: 'M8 1.8 13.5 5v6L8 14.2 2.5 11V5zM2.5 5 8 8.2 13.5 5M8 8.2v6',
  stacks: 'M8 2.2 14 5.2 8 8.2 2 5.2zM2 8.2l6 3 6-3M2 11l6 3 6-3',
  tasks: 'M2.5 4.2h1M6 4.2h7.5M2.5 8h1M6 8h7.5M2.5 11.8h1M6 11.8h7.5',
  nodes: 'M2.5 2.8h11v4.2h-11zM2.5 9h11v4.2h-11zM5 4.9h.2M5 11.1h.2',
  certificates: 'M8 2l5 2v4c0 3-2.2 5-5 6c-2.8-1-5-3-5-6V4zM5.8 8l1.6 1.6l2.8-3',
  volumes: 'M3 4a5 1.8 0 1 0 10 0a5 1.8 0 1 0-10 0v8a5 1.8 0 0 0 10 0V4M3 8a5 1.8 0 0 0 10 0',
  networks: 'M6 2.5h4v3H6zM2 10.5h4v3H2zM10 10.5h4v3h-4zM8 5.5V8M4 10.5V8h8v2.5',
  secrets: 'M4 7h8v6.5H4zM5.5 7V5a2.5 2.5 0 0 1 5 0v2M8 9.5v1.5',
  configs: 'M4 2h5.5L12 4.500V14H4zM6 7h4M6 9.500h4',
  managers:
    'M8 2.500v3M8 5.500 4 10.500M8 5.500l4 5M4 10.500h8M6.800 2.500a1.200 1.200 0 1 0 2.400 0 1.200 1.200 0 1 0-2.400 0M2.800 11.800a1.200 1.200 0 1 0 2.400 0 1.200 1.200 0 1 0-2.400 0M10.800 11.800a1.200 1.200 0 1 0 2.400 0 1.200 1.200 0 1 0-2.400 0',
  events: 'M8 4.500V8l2.300 1.500M8 2a6 6 0 1 0 0 12A6 6 0 1 0 8 2',
  logs: 'M2.500 3.500h11v9h-11zM4.500 6l2 2-2 2M8 10h3',
  audit: 'M8 1.800 13 3.500V8c0 3-2.200 5-5 6.200C5.200 13 3 11 3 8V3.500zM5.800 8l1.600 1.600 2.900-3.200',
  users: 'M8 2.5a2.5 2.5 0 1 0 0 5 2.5 2.5 0 1 0 0-5M3 13.5c0-5 10-5 10 0',
  backups: 'M2 3h12v3H2zM3 6v7h10V6M6.5 8.5h3',
  images: 'M2.5 5.5h11v8h-11zM4 3h8M6 8.5h4',
  notifications: 'M3 11.5c1-1 1.2-2.3 1.2-4.7a3.8 3.8 0 0 1 7.600 0c0 2.400.2 3.700 1.200 4.700zM6.500 13.500h3',
  search: 'M7 2.500a4.500 4.500 0 1 0 0 9 4.500 4.500 0 1 0 0-9M10.300 10.300l3.200 3.200',
  menu: 'M2.500 4h11M2.500 8h11M2.500 12h11',
  close: 'M4 4l8 8M12 4l-8 8',
  theme: 'M8 2a6 6 0 1 0 0 12A6 6 0 1 0 8 2M8 2v12M8 5l4.500-.5M8 8h6M8 11l4.500.5',
  copy: 'M5.500 5.500h7.500v8H5.500zM3 10.500v-8h7.500',
  arrow: 'M3 8h9M8.500 4.500 12 8l-3.500 3.500',
  down: 'M8 3v8M4.500 7.500 8 11l3.500-3.500M3 13.500h10',
};

/** @param {string} name */
export const icon = (name) =>
  h('svg.icon', { viewBox: '0 0 16 16', 'aria-hidden': 'true' }, h('path', { d: LINES[name] }));

/** A disc, a half disc, a triangle, a cross, a ring. */
/** @type {Record<string, string>} */
const SHAPES = {
  ok: 'M6 1.500a4.500 4.500 0 1 0 0 9 4.500 4.500 0 1 0 0-9',
  busy: 'M6 1a5 5 0 0 0 0 10zM6 2.200a3.800 3.800 0 0 1 0 7.600v1.200a5 5 0 0 0 0-10z',
  warn: 'M6 1 11.500 10.800H.5z',
  bad: 'M2.600 1 6 4.400 9.400 1 11 2.600 7.600 6 11 9.400 9.400 11 6 7.600 2.600 11 1 9.400 4.400 6 1 2.600z',
  off: 'M6 1a5 5 0 1 0 0 10A5 5 0 1 0 6 1M6 2.500a3.500 3.500 0 1 1 0 7 3.500 3.500 0 1 1 0-7',
  hint: 'M5.200 1h1.600v6H5.200zM5.200 8.800h1.600v1.800H5.200z',
};

/** @param {string} level */
export const glyph = (level) =>
  h(
    `svg.glyph.${level}`,
    { viewBox: '0 0 12 12', 'aria-hidden': 'true' },
    h('path', { d: SHAPES[level], 'fill-rule': 'evenodd' }),
  );
