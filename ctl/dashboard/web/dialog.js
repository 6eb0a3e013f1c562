// The window in which an action is reviewed before it runs: its command, its dry run and its warnings.

/** @import {Action} from './actions/action.js' */
/** @import {Printed} from './command.js' */
/** @import {Form} from './fields.js' */

import { expireAnswers, line, run } from './command.js';
import { h } from './dom.js';
import { fieldViews } from './fields.js';
import { redraw } from './frame.js';
import { outage } from './health.js';
import { glyph, icon } from './icons.js';
import {
  dryRun,
  hasFailed,
  inWordsOf,
  printedView,
  quotedLine,
  warning,
  warningsOf,
  withoutValues,
} from './preview.js';
import { go } from './route.js';

/**
 * Only a reviewed command can be confirmed. `edits` counts the changes, so that the dry run of older values is dropped.
 * @typedef {Form & {action: Action, state: 'edits' | 'checks' | 'reviewed' | 'runs' | 'done', edits: number,
 *   printed: Printed | null, showsValues: boolean, refusedEscape: boolean}} Dialog
 */

/** @type {Dialog | null} */
let open = null;

/** The title of the action whose window is being prepared. */
let preparing = '';

/** The outcome of the last command. @type {{text: string, at: number} | null} */
let notice = null;

/** How long a notice stays. */
const NOTICE_TIME = 6_000;
/** A window waits this long for its dry run, so that it opens with the warnings and its buttons do not move. */
const OPEN_TIMEOUT = 1_000;

/** Why an action cannot be used now; empty if it can. @param {Action} action */
function obstacleOf(action) {
  const [title] = outage() ?? [];
  return title ? `${title}, so nothing can be changed here now.` : (action.obstacle ?? '');
}

/** @param {Action} offered */
export async function openAction(offered) {
  if (preparing) return;
  let failure = obstacleOf(offered);
  /** @type {Action} */
  let action = failure ? { name: offered.name, title: offered.title, words: () => [] } : offered;
  if (action.prepare) {
    preparing = offered.title;
    redraw();
    try {
      action = await action.prepare();
    } catch (error) {
      failure = /** @type {Error} */ (error).message;
    }
    preparing = '';
  }
  /** @type {Dialog} */
  const dialog = {
    action,
    values: Object.fromEntries((action.fields ?? []).map((field) => [field.name, field.value])),
    uploads: {},
    state: 'edits',
    edits: 0,
    printed: null,
    showsValues: false,
    refusedEscape: false,
    changed(isComplete) {
      dialog.edits += 1;
      dialog.refusedEscape = false;
      enter(dialog, previewOf(dialog) ? 'edits' : 'reviewed', null);
      return isComplete && isFilledIn(dialog) ? review(dialog) : undefined;
    },
    failed: (err) => enter(dialog, 'edits', { code: 1, out: '', err }),
  };
  // With an obstacle, or without what it had to read, the window only says why.
  if (failure) enter(dialog, 'done', { code: 1, out: '', err: failure });
  else await Promise.race([dialog.changed(!hasEditor(action)), new Promise((done) => setTimeout(done, OPEN_TIMEOUT))]);
  open = dialog;
  redraw();
}

/** @param {Dialog} dialog @param {Dialog['state']} state @param {Printed | null} printed */
function enter(dialog, state, printed) {
  Object.assign(dialog, { state, printed });
  redraw();
}

/** @param {import('./actions/action.js').Field} field */
const isEditor = ({ type }) => type === 'lines' || type === 'document';
/** @param {Action} action */
const hasEditor = (action) => action.fields?.some(isEditor);
/** @param {Dialog} dialog */
const isSent = ({ state }) => state === 'runs' || state === 'done';
/** @param {Dialog} dialog */
const hasUnsentText = (dialog) =>
  !isSent(dialog) &&
  dialog.action.fields?.some((field) => isEditor(field) && dialog.values[field.name] !== field.value);
/** @param {Dialog} dialog */
const isFilledIn = ({ action, values }) =>
  (action.fields ?? []).every(({ name, type, optional }) => optional || type === 'checkbox' || values[name].trim());
/** @param {Dialog} dialog */
const wordsOf = ({ action, values, uploads }) => action.words(trimmed(action, values), uploads);
/** @param {Dialog} dialog */
const filesOf = ({ action, values, uploads }) => action.files?.(trimmed(action, values), uploads);
/** @param {Dialog} dialog */
const previewOf = (dialog) => dryRun(wordsOf(dialog));

/** Pasted names often have a space around them. @param {Action} action @param {Record<string, string>} values */
const trimmed = (action, values) =>
  Object.fromEntries(
    (action.fields ?? []).map(({ name, type }) => [name, type === 'text' ? values[name].trim() : values[name]]),
  );

/** Runs a command of the window, unless it would take the value of a field for an option. @param {Dialog} dialog @param {string[]} words */
async function runWith(dialog, words) {
  const values = trimmed(dialog.action, dialog.values);
  const mistaken = dialog.action.fields?.find(
    ({ name, type }) => type === 'text' && values[name].startsWith('-') && words.includes(values[name]),
  );
  if (mistaken) return { code: 1, out: '', err: `"${mistaken.label}" must begin with a letter or a digit.` };
  return inWordsOf(dialog.action, await run(words, filesOf(dialog)));
}

/** @param {Dialog} dialog */
async function review(dialog) {
  const [words, edits] = [previewOf(dialog), dialog.edits];
  if (!words) return;
  enter(dialog, 'checks', null);
  const printed = await runWith(dialog, words);
  if (edits === dialog.edits) enter(dialog, hasFailed(printed) ? 'edits' : 'reviewed', printed);
}

/** @param {Dialog} dialog */
async function confirm(dialog) {
  const { action, values, printed: preview } = dialog;
  const words = wordsOf(dialog);
  enter(dialog, 'runs', preview);
  const printed = await runWith(dialog, words);
  expireAnswers();
  const isNews = (/** @type {string} */ text) => !preview || !warningsOf(preview).includes(text);
  const mustBeRead = hasFailed(printed) || action.showsOutput || warningsOf(printed).some(isNews);
  // The window may have been closed meanwhile.
  if (mustBeRead) open ??= dialog;
  else if (open === dialog) open = null;
  enter(dialog, hasFailed(printed) ? 'edits' : 'done', printed);
  if (hasFailed(printed)) return;
  const outcome = words.includes('--detach') ? 'requested' : 'done';
  notice = action.showsOutput ? null : { text: `${action.title}: ${outcome}`, at: Date.now() };
  setTimeout(redraw, NOTICE_TIME + 50);
  if (action.next) go(action.next(trimmed(action, values)));
}

function close() {
  open = null;
  redraw();
}

/** Escape does not discard text. If the browser closes the window anyway, the next drawing opens it. @param {Event} event */
function dismiss(event) {
  // A file input has the event `cancel` too.
  if (event.target !== event.currentTarget) return;
  if (open && hasUnsentText(open)) {
    event.preventDefault();
    open.refusedEscape = true;
    redraw();
  } else close();
}

/** Has the browser ask before a reload, or another address, discards the text of a window. */
export function guardUnsentText() {
  addEventListener('beforeunload', (event) => open && hasUnsentText(open) && event.preventDefault());
}

/** What must be read before a button is pressed. @param {Dialog} dialog */
function lastWarnings(dialog) {
  const { action, values, refusedEscape } = dialog;
  const texts = [action.warns?.(trimmed(action, values)), refusedEscape && 'To discard your changes, press Cancel.'];
  const views = isSent(dialog) ? [] : texts.flatMap((text) => (text ? warning(text) : []));
  return views.length > 0 && h('div.last-warnings', { key: 'warnings', role: 'status' }, views);
}

/** @param {Dialog} dialog */
const needsReview = (dialog) => dialog.state === 'edits' && previewOf(dialog);

/** @param {SubmitEvent} event */
function submit(event) {
  event.preventDefault();
  if (!open || !['edits', 'reviewed'].includes(open.state)) return;
  if (needsReview(open)) review(open);
  else confirm(open);
}

/** A button for an action. With an obstacle it can still be pressed, and then says why it does nothing. @param {Action} action @param {boolean} [isSmall] */
export const actionButton = (action, isSmall) =>
  h(
    `button${isSmall ? '.small' : ''}${action.destroys ? '.destroys' : ''}`,
    {
      key: action.name,
      type: 'button',
      'aria-haspopup': 'dialog',
      'aria-disabled': obstacleOf(action) ? 'true' : null,
      title: obstacleOf(action) || null,
      'aria-busy': preparing === action.title ? 'true' : null,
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

/**
 * The last column of a short table; none if no row has an action.
 * @template T
 * @param {T[]} rows
 * @param {(row: T) => Action[]} actionsOf
 * @param {string} width
 * @returns {import('./table.js').Column<T>[]}
 */
export const actionsColumn = (rows, actionsOf, width) =>
  rows.some((row) => actionsOf(row).length)
    ? [{ name: 'Actions', width, cell: (row) => rowActions(actionsOf(row)) }]
    : [];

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

/** What had the focus before the open window. @type {Element | null} */
let opener = null;

/** Shows a `dialog` element as such. @param {HTMLDialogElement} element */
export function showModal(element) {
  opener ??= document.activeElement;
  if (!element.open) element.showModal();
}

/** Gives the focus back when the last window has gone. A browser does not do that for one that is removed. */
export function returnFocus() {
  if (!opener || document.querySelector('dialog')) return;
  const target = opener.isConnected && opener !== document.body ? opener : document.getElementById('main');
  /** @type {HTMLElement | null} */ (target)?.focus({ preventScroll: true });
  opener = null;
}

/** @param {Dialog} dialog */
function buttons(dialog) {
  const { action, state, printed, showsValues } = dialog;
  if (state === 'done') return h('button.main', { type: 'button', on: { click: close } }, 'Close');
  const reveal = () => {
    dialog.showsValues = true;
    redraw();
  };
  const busy = { checks: 'Checking…', runs: 'Running…', edits: '', reviewed: '' }[state];
  const name = action.submit ?? (action.name.startsWith('Edit') ? 'Apply' : action.name);
  return [
    printed &&
      !showsValues &&
      withoutValues(printed.out) !== printed.out &&
      h('button', { key: 'values', type: 'button', on: { click: reveal } }, 'Show values'),
    h('button', { key: 'cancel', type: 'button', on: { click: close } }, 'Cancel'),
    h(
      `button.main${action.destroys ? '.destroys' : ''}`,
      { key: 'main', type: 'submit', disabled: Boolean(busy) || !isFilledIn(dialog) },
      busy || (needsReview(dialog) ? 'Review' : name),
    ),
  ];
}

export function actionDialog() {
  if (!open) return null;
  const { action, state, values, printed, showsValues } = open;
  const words = wordsOf(open);
  return h(
    'dialog.action',
    {
      key: 'action',
      class: action.isWide ? 'wide' : null,
      ref: showModal,
      'aria-labelledby': 'action-title',
      on: { cancel: dismiss, close: dismiss },
    },
    h(
      'form',
      { method: 'dialog', on: { submit } },
      h('h2', { id: 'action-title' }, action.title),
      action.note && h('p', null, action.note),
      action.destroys && warning(action.destroys),
      h(
        'fieldset',
        { key: 'fields', disabled: state === 'runs', hidden: state === 'done' || !action.fields },
        fieldViews(action.fields ?? [], open),
      ),
      words.length > 0 && commandLine(words),
      printed &&
        h(
          'div.printed',
          { key: 'printed', role: 'status', ref: scrollOnce },
          state !== 'done' && action.changes?.(values),
          printedView(printed, showsValues),
          hasFailed(printed) && quotedLine(printed.err, filesOf(open) ?? {}),
        ),
      h('div.buttons', { key: 'buttons' }, lastWarnings(open), buttons(open)),
    ),
  );
}

/** New output may be below the edge of the window. @param {HTMLElement} element */
function scrollOnce(element) {
  if (!element.dataset.isSeen) element.scrollIntoView();
  element.dataset.isSeen = 'true';
}

/** What the last command did, for a moment. */
export function noticeBar() {
  const isFresh = notice && Date.now() - notice.at < NOTICE_TIME;
  return h('div.notice', { key: 'notice', role: 'status', hidden: !isFresh }, isFresh && [glyph('ok'), notice?.text]);
}
