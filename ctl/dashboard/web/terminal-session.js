// The connection of a terminal. The server interprets the output, and sends rows of styled text.

import { post } from './session.js';

/**
 * Text, classes, and the colours of text and background.
 * @typedef {[string, string, string | null, string | null][]} Row
 * @typedef {{rows: Row[], scrolled: Row[], applicationKeys: boolean, bracketedPaste: boolean}} Screen
 * @typedef {{size: () => number[], show: (screen: Screen) => void, end: (error: string) => void}} Display
 */

/** The characters in one request. */
const INPUT_MAX = 8_000;
const LOST = 'the connection to the dashboard was lost';

/** The JSON of each server-sent event. @param {Response} answer */
async function* messages(answer) {
  const reader = answer.body?.pipeThrough(new window.TextDecoderStream()).getReader();
  let rest = '';
  for (let chunk = await reader?.read(); chunk && !chunk.done; chunk = await reader?.read()) {
    const events = (rest + chunk.value).split('\n\n');
    rest = events.pop() ?? '';
    for (const event of events) yield JSON.parse(event.slice('data: '.length));
  }
}

/** Starts a shell. `send` passes text on, and the present size. @param {string} task @param {Display} display */
export function connect(task, display) {
  const abort = new window.AbortController();
  let secret = '';
  let isSending = false;
  /** The characters that wait; an empty list still sends the size. @type {string[] | null} */
  let queued = null;

  // One request at a time, so that keys keep their order.
  async function flush() {
    if (isSending || !secret) return;
    isSending = true;
    while (queued) {
      const text = queued.splice(0, INPUT_MAX).join('');
      if (!queued.length) queued = null;
      const answer = await post('/api/terminal/input', { secret, text, size: display.size() }, abort.signal).catch(
        () => null,
      );
      // A command with a gap must not run. After 410 the stream tells why it has ended.
      if (!answer?.ok && answer?.status !== 410) abort.abort();
    }
    isSending = false;
  }

  async function read() {
    const answer = await post('/api/terminal', { task, size: display.size() }, abort.signal);
    if (!answer.ok) return (await answer.json()).error;
    for await (const message of messages(answer)) {
      if ('end' in message) return message.end;
      if (message.rows) display.show(message);
      secret ||= message.secret;
      flush();
    }
    return LOST;
  }

  read()
    .catch(() => LOST)
    .then((error) => {
      secret = '';
      display.end(error);
    });
  return {
    send(/** @type {string} */ text) {
      queued = [...(queued ?? []), ...text];
      flush();
    },
    close: () => abort.abort(),
  };
}
