// The window with a shell in a task.

/** @import {Row, Screen} from './terminal-session.js' */
/** @import {Task} from './types.js' */

import { showModal } from './dialog.js';
import { h, show } from './dom.js';
import { redraw } from './frame.js';
import { nameOf } from './pages/tasks.js';
import { access, may } from './session.js';
import { swarm } from './swarm.js';
import { keyText, pasteText } from './terminal-keys.js';
import { connect } from './terminal-session.js';
import { RUNNING, capitalized } from './words.js';

const SCROLLED_MAX = 2_000;
/** Keys that a phone lacks. */
const KEYS = { Esc: '\x1b', Tab: '\t', 'Ctrl-C': '\x03', Up: '\x1b[A' };

/** @typedef {{task: Task, session?: ReturnType<typeof connect>, screen?: Screen, end?: string}} Terminal */
/** @type {Terminal | null} */
let open = null;

addEventListener('resize', () => open?.session?.send(''));
// Ctrl-W deletes a word in a shell, and closes the tab in a browser.
addEventListener('beforeunload', (event) => open && open.end === undefined && event.preventDefault());

/** Opens a shell in the first of these tasks that runs. @param {Task[]} tasks */
export function terminalButton(tasks) {
  const task = tasks.find((one) => one.state === RUNNING && swarm.tables.node.get(one.node)?.state === 'ready');
  if (!task || access.readOnly || !may('exec', swarm.tables.service.get(task.service)?.stack)) return null;
  const click = () => {
    open = { task };
    redraw();
  };
  return h('button', { type: 'button', 'aria-haspopup': 'dialog', on: { click } }, 'Terminal');
}

function close() {
  open?.session?.close();
  open = null;
  redraw();
}

/** @param {Row} row */
const spans = (row) =>
  row.map(([text, classes, front, back]) =>
    h('span', { class: classes, style: { '--front': front ?? '', '--back': back ?? '' } }, text),
  );

/** Its rows are drawn apart from the page, which may be slow to draw. @param {Terminal} terminal @param {HTMLElement} box */
function start(terminal, box) {
  const [cell, scrolled, rows] = box.children;
  /** What has arrived since the last drawing. @type {Screen | null} */
  let pending = null;
  let rest = 0;

  function draw() {
    if (!pending) return;
    const began = performance.now();
    const wasAtEnd = box.scrollTop + box.clientHeight >= box.scrollHeight - 20;
    for (const row of pending.scrolled) show(scrolled.appendChild(document.createElement('div')), spans(row));
    [...scrolled.children].slice(0, -SCROLLED_MAX).forEach((row) => row.remove());
    show(
      rows,
      pending.rows.map((row) => h('div', null, spans(row))),
    );
    if (wasAtEnd) box.scrollTop = box.scrollHeight;
    pending = null;
    // Leaves the browser time for keys such as Ctrl-C.
    rest = 2 * (performance.now() - began);
  }

  return connect(terminal.task.id, {
    size() {
      const { width, height } = cell.getBoundingClientRect();
      return [Math.floor(box.clientWidth / width) || 0, Math.floor(box.clientHeight / height) || 0];
    },
    show(screen) {
      if (!pending) setTimeout(draw, rest);
      terminal.screen = screen;
      pending = { ...screen, scrolled: [...(pending?.scrolled ?? []), ...screen.scrolled].slice(-SCROLLED_MAX) };
    },
    end(error) {
      terminal.end = error;
      redraw();
    },
  });
}

const focus = () => document.getElementById('terminal-input')?.focus({ preventScroll: true });
const hasSelection = () => Boolean(document.getSelection()?.toString());

/** @param {string} text */
function send(text) {
  open?.session?.send(text);
  document.querySelector('.screen')?.lastElementChild?.scrollIntoView({ block: 'end' });
  focus();
}

/** @param {KeyboardEvent} event */
function keydown(event) {
  const isCopy =
    hasSelection() &&
    ['Control', 'Meta', 'Shift', ...(event.ctrlKey || event.metaKey ? ['c', 'C'] : [])].includes(event.key);
  if (isCopy || event.isComposing || open?.end !== undefined) return;
  focus();
  const text = keyText(event, open?.screen?.applicationKeys ?? false);
  if (!text) return;
  event.preventDefault();
  event.stopPropagation();
  send(text);
}

/** @param {InputEvent | CompositionEvent} event */
function input(event) {
  const field = /** @type {HTMLTextAreaElement} */ (event.target);
  if ('isComposing' in event && event.isComposing) return;
  const isPaste = 'inputType' in event && event.inputType === 'insertFromPaste';
  send(pasteText(field.value, isPaste && Boolean(open?.screen?.bracketedPaste)));
  field.value = '';
}

export function terminalDialog() {
  if (!open) return null;
  const terminal = open;
  const ref = (/** @type {HTMLDialogElement} */ dialog) => {
    showModal(dialog);
    if (terminal.session) return;
    dialog.addEventListener('compositionend', input);
    terminal.session = start(terminal, /** @type {HTMLElement} */ (dialog.querySelector('.screen')));
    focus();
  };
  const title = `${nameOf(terminal.task)} on ${swarm.tables.node.get(terminal.task.node)?.name}`;
  return h(
    'dialog.terminal',
    { key: 'terminal', ref, 'aria-label': `Terminal in ${title}`, on: { close } },
    h(
      'header',
      null,
      h('h2', null, title),
      Object.entries(KEYS).map(([name, text]) =>
        h('button.small', { type: 'button', on: { click: () => send(text) } }, name),
      ),
      h('button', { type: 'button', on: { click: close } }, 'Close'),
    ),
    h('textarea.unseen', {
      id: 'terminal-input',
      'aria-label': 'Terminal input; Shift-Tab leaves it',
      autocapitalize: 'off',
      autocomplete: 'off',
      autocorrect: 'off',
      spellcheck: 'false',
      on: { keydown, input },
    }),
    h(
      'div.screen',
      { tabindex: '0', on: { keydown, click: () => hasSelection() || focus() } },
      h('span.cell', null, 'W'),
      h('div'),
      h('div'),
    ),
    terminal.end !== undefined &&
      h(terminal.end ? 'p.failure' : 'p', { role: 'status' }, capitalized(terminal.end) || 'The shell has ended.'),
  );
}
