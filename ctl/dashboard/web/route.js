// The address of a page: its path says what it shows, and the query how. Everything that a person chooses is in it.

import { redraw } from './frame.js';
import { swarm } from './swarm.js';

/** A part of a path; as it is if its escapes are broken. @param {string} part */
function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** The first parts of the path, and the query. */
export function place() {
  const [page = '', id = ''] = location.pathname.slice(1).split('/').map(decoded);
  return { page, id, query: new URLSearchParams(location.search) };
}

/** @param {string} name */
export const chosen = (name) => place().query.get(name) ?? '';

/**
 * The path of an object's page.
 * @param {string} page
 * @param {string} [id]
 * @param {Record<string, string>} [query]
 */
export function path(page, id = '', query = {}) {
  const search = new URLSearchParams(query).toString();
  return `/${page}${id && `/${encodeURIComponent(id)}`}${search && `?${search}`}`;
}

/**
 * This page with other choices; an empty text stands for none.
 * @param {Record<string, string>} choices
 */
export function withChoices(choices) {
  const { query } = place();
  for (const [name, value] of Object.entries(choices)) {
    if (value) query.set(name, value);
    else query.delete(name);
  }
  const search = query.toString();
  return location.pathname + (search && `?${search}`);
}

/** What is computed from the address has to be computed again. */
function moved() {
  swarm.version += 1;
  redraw();
}

/** @param {string} to */
export function go(to) {
  if (to === location.pathname + location.search) return;
  history.pushState(null, '', to);
  scrollTo(0, 0);
  moved();
  // Whoever cannot see the page hears what it is now.
  document.getElementById('main')?.focus({ preventScroll: true });
}

/**
 * Changes a choice without a new entry in the browser's history.
 * @param {Record<string, string>} choices
 */
export function choose(choices) {
  history.replaceState(null, '', withChoices(choices));
  moved();
}

/** Follows links to pages without loading them anew. */
export function followLinks() {
  addEventListener('popstate', moved);
  addEventListener('click', (event) => {
    if (event.defaultPrevented || event.button || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey)
      return;
    const link = event.target instanceof Element ? event.target.closest('a') : null;
    const to = link?.getAttribute('href');
    if (!to?.startsWith('/') || link?.hasAttribute('download')) return;
    event.preventDefault();
    go(to);
  });
}
