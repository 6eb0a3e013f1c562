// The window in which an action is looked at before it runs: its command, what it destroys, and what the command printed.

/** @import {Action} from './actions.js' */

import { line, run } from './command.js';
import { h } from './dom.js';
import { redraw } from './frame.js';
import { glyph, icon } from './icons.js';

/** @type {{action: Action, values: Record<string, string>, state: 'asks' | 'runs' | 'failed', printed: string} | null} */
let open = null;
/** What the last command printed. @type {{text: string, at: number} | null} */
let notice = null;
/** How long a notice stays. */
const NOTICE_TIME = 6_000;

/** @param {Action} action */
export function openAction(action) {
  const values = Object.fromEntries((action.fields ?? []).map((field) => [field.name, field.value]));
  open = { action, values, state: 'asks', printed: '' };
  redraw();
}

function close() {
  open = null;
  redraw();
}

/** @param {SubmitEvent} event */
async function submit(event) {
  event.preventDefault();
  if (!open || open.state === 'runs') return;
  const asked = open;
  asked.state = 'runs';
  redraw();
  const { code, out, err } = await run(asked.action.words(asked.values));
  if (code === 0) {
    const said = (out || err).trim().split('\n').at(-1) ?? '';
    notice = { text: `${asked.action.title}: ${/^[\w.-]*$/.test(said) ? 'done' : said}`, at: Date.now() };
    setTimeout(redraw, NOTICE_TIME + 50);
    if (open === asked) open = null;
  } else {
    asked.state = 'failed';
    asked.printed = err.trim() || `skep ended with exit code ${code}`;
  }
  redraw();
}

/** A button for an action. @param {Action} action @param {boolean} [isSmall] */
export const actionButton = (action, isSmall) =>
  h(
    `button${isSmall ? '.small' : ''}${action.destroys ? '.destroys' : ''}`,
    {
      key: action.name,
      type: 'button',
      'aria-haspopup': 'dialog',
      'aria-label': isSmall ? `${action.name}: ${action.title}` : null,
      on: { click: () => openAction(action) },
    },
    action.name,
  );

/** The actions of a row. @param {Action[]} actions */
export const rowActions = (actions) =>
  h(
    'span.row-actions',
    null,
    actions.map((action) => actionButton(action, true)),
  );

/** A command with a button that copies it. @param {string[]} words */
export const commandLine = (words) =>
  h(
    'div.command',
    null,
    h('code', { tabindex: '0' }, line(words)),
    h(
      'button.quiet',
      {
        type: 'button',
        title: 'Copy',
        'aria-label': 'Copy the command',
        on: { click: () => navigator.clipboard?.writeText(line(words)) },
      },
      icon('copy'),
    ),
  );

/** Shows a `dialog` element as such. @param {HTMLDialogElement} element */
export function showModal(element) {
  if (!element.open) element.showModal();
}

export function actionDialog() {
  if (!open) return null;
  const { action, values, state, printed } = open;
  const isReady = (action.fields ?? []).every((field) => field.optional || values[field.name].trim());
  return h(
    'dialog.action',
    { key: 'action', ref: showModal, 'aria-labelledby': 'action-title', on: { close } },
    h(
      'form',
      { method: 'dialog', on: { submit } },
      h('h2', { id: 'action-title' }, action.title),
      action.note && h('p', null, action.note),
      action.destroys && h('p.warning', null, glyph('warn'), h('span', null, action.destroys)),
      (action.fields ?? []).map((field) =>
        h(
          'label',
          { key: field.name },
          h('span', null, field.label, field.hint && h('small', null, ` ${field.hint}`)),
          h('input', {
            type: field.type,
            min: field.type === 'number' ? '0' : null,
            value: values[field.name],
            required: !field.optional,
            spellcheck: 'false',
            autocomplete: 'off',
            on: {
              input: (/** @type {InputEvent} */ event) => {
                values[field.name] = /** @type {HTMLInputElement} */ (event.target).value;
                redraw();
              },
            },
          }),
        ),
      ),
      commandLine(action.words(values)),
      state === 'failed' && h('pre.failure', { role: 'alert' }, printed),
      h(
        'div.buttons',
        null,
        h('button', { type: 'button', on: { click: close } }, 'Cancel'),
        h(
          `button.main${action.destroys ? '.destroys' : ''}`,
          { type: 'submit', disabled: state === 'runs' || !isReady },
          state === 'runs' ? 'Running…' : action.name,
        ),
      ),
    ),
  );
}

/** What the last command did, for a moment. */
export function noticeBar() {
  const isFresh = notice && Date.now() - notice.at < NOTICE_TIME;
  return h('div.notice', { key: 'notice', role: 'status', hidden: !isFresh }, isFresh && [glyph('ok'), notice?.text]);
}
