// Small parts that many pages have.

/** @import {Child} from './dom.js' */

import { h } from './dom.js';
import { glyph } from './icons.js';
import { chosen, choose, path, withChoices } from './route.js';
import { swarm } from './swarm.js';
import { ago, time } from './words.js';

/**
 * A state: a shape, a colour and the word.
 * @param {string} level
 * @param {Child} text
 */
export const status = (level, text) => h(`span.status.${level}`, null, glyph(level), h('span', null, text));

/** @param {number} at */
export const when = (at) => (at ? h('time', { title: time(at), datetime: new Date(at).toISOString() }, ago(at)) : '');

/**
 * A part of a page with a heading.
 * @param {Child} title
 * @param {Child} aside what stands beside the heading
 * @param {...Child} content
 */
export const section = (title, aside, ...content) =>
  h(
    'section',
    { key: typeof title === 'string' ? title : undefined },
    h('header', null, h('h2', null, title), aside && h('div.aside', null, aside)),
    ...content,
  );

/**
 * Names and values; empty values are left out.
 * @param {[string, Child][]} pairs
 */
export const facts = (pairs) =>
  h(
    'dl.facts',
    null,
    pairs
      .filter(([, value]) => value !== '' && value !== null && value !== undefined)
      .map(([name, value]) =>
        h(
          'div',
          { key: name, class: /labels$/i.test(name) ? 'wide' : null },
          h('dt', null, name),
          h('dd', null, value),
        ),
      ),
  );

/** A text of users in a cell. @param {string} text */
export const whole = (text) => h('bdi', null, text);

/** @param {...Child} text */
export const nothing = (...text) => h('p.nothing', null, ...text);

/**
 * Shares of a whole, side by side. The words are beside it, so it is not read out.
 * @param {{level: string, count: number}[]} parts
 * @param {number} [total]
 */
export function shares(parts, total = parts.reduce((sum, part) => sum + part.count, 0)) {
  const share = (/** @type {number} */ count) => `${total ? Math.min(100, (100 * count) / total) : 0}%`;
  return h(
    'div.shares',
    { 'aria-hidden': 'true' },
    parts
      .filter((part) => part.count)
      .map((part) => h(`span.${part.level}`, { key: part.level, style: { width: share(part.count) } })),
  );
}

/**
 * How much of something is taken, as a number and a bar.
 * @param {number} used
 * @param {number} total
 * @param {(value: number) => string} written
 */
export const usage = (used, total, written) =>
  h(
    'span.usage',
    null,
    shares([{ level: used > 0.9 * total ? 'warn' : 'plain', count: used }], total),
    h('span', null, `${written(used)} of ${written(total)}`),
  );

/**
 * A choice among a few, as links, so that each is an address.
 * @param {string} name
 * @param {string} label
 * @param {[string, Child][]} options the first one is what holds without a choice
 */
export function choice(name, label, options) {
  const present = chosen(name) || options[0][0];
  return h(
    'nav.choice',
    { 'aria-label': label },
    options.map(([value, text], index) =>
      h(
        'a',
        {
          key: value,
          href: withChoices({ [name]: index ? value : '' }),
          'aria-current': value === present ? 'true' : null,
        },
        text,
      ),
    ),
  );
}

/**
 * The field that narrows a page down. `/` leads to it.
 * @param {string} label
 */
export const filterField = (label) =>
  h('input.filter', {
    type: 'search',
    'aria-label': label,
    placeholder: label,
    value: chosen('q'),
    spellcheck: 'false',
    autocomplete: 'off',
    on: {
      input: (/** @type {InputEvent} */ event) => choose({ q: /** @type {HTMLInputElement} */ (event.target).value }),
    },
  });

/**
 * Whether each word of the filter is in the text; one that begins with `-` must not be.
 * @param {string} filter
 * @returns {(text: string) => boolean}
 */
export function matcher(filter) {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  return (text) => {
    const lower = text.toLowerCase();
    return words.every((word) =>
      word.length > 1 && word[0] === '-' ? !lower.includes(word.slice(1)) : lower.includes(word),
    );
  };
}

/** @param {Record<string, string>} labels */
export const labelText = (labels) =>
  Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .join(' ');

/** @param {Record<string, string>} labels */
export const labelList = (labels) => {
  const pairs = Object.entries(labels);
  return pairs.length
    ? h(
        'ul.labels',
        null,
        pairs.map(([key, value]) => h('li', { key, title: `${key}=${value}` }, value ? `${key}=${value}` : key)),
      )
    : '';
};

/**
 * A link to an object by its name; the ID if it is gone.
 * @param {'node' | 'service' | 'network'} kind
 * @param {string | undefined} id
 */
export function linkTo(kind, id) {
  if (!id) return '';
  const object = swarm.tables[kind].get(id);
  if (!object) return h('span.gone', { title: 'removed' }, id.slice(0, 12));
  // Networks have no pages of their own.
  const href = kind === 'network' ? path('networks', '', { q: object.name }) : path(`${kind}s`, id);
  return h('a', { href }, object.name || id);
}

/** Without room, its beginning is cut off and its tag stays. @param {string} image */
export const imageName = (image) => h('span.image', { title: image }, h('bdi', { dir: 'ltr' }, image));

/**
 * The head of a page.
 * @param {Child} title
 * @param {Child} state
 * @param {...Child} actions
 */
export const heading = (title, state, ...actions) =>
  h('header.heading', null, h('h1', null, h('bdi', null, title)), state, h('div.actions', null, ...actions));
