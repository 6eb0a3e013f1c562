// How problems are shown: a short title, a remedy, and the details on request.

/** @import {Problem} from './problems.js' */

import { actionButton } from './dialog.js';
import { h } from './dom.js';
import { glyph } from './icons.js';

/** @param {import('./remedies.js').Remedy} remedy */
function remedyView({ name, href, action }) {
  if (action) return actionButton(action, true);
  return href ? h('a.button.small', { key: name, href }, name) : h('code', null, name);
}

/** Sentences that are folded away. @param {string[]} texts */
const details = (texts) =>
  texts.length > 0 &&
  h(
    'details.details',
    null,
    h('summary', null, 'Details'),
    texts.map((text) => h('p', null, text)),
  );

/** @param {Problem} problem */
const problemLine = ({ key, level, href, title, cause, output, advice, details: texts = [], remedies }) =>
  h(
    `li.${level}`,
    { key },
    glyph(level),
    h(
      'div',
      null,
      h('a', { href }, h('bdi', null, title)),
      cause && h('p.cause.clamped', null, cause),
      output && h('pre.output', { tabindex: '0' }, output),
      advice && h('p', null, advice),
      details(texts),
    ),
    h('div.remedies', null, remedies?.map(remedyView)),
  );

/** @param {Problem[]} list @param {string} [name] */
export const problemList = (list, name = 'Problems') =>
  list.length > 0 && h('ul.problems', { key: name, 'aria-label': name }, list.map(problemLine));

/** A page needs no link to itself. @param {string} href @param {Problem[]} list */
export const withoutLinksTo = (href, list) =>
  list.map((problem) => ({ ...problem, remedies: problem.remedies?.filter((one) => one.href !== href) }));
