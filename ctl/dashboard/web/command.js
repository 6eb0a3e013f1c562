// Runs commands of `skep`, and writes them as a person would type them.

import { base64 } from './files.js';
import { redraw } from './frame.js';
import { post } from './session.js';

/** @typedef {{code: number | null, out: string, err: string}} Printed */

/**
 * A command for a shell.
 * @param {string[]} words
 */
export const shellLine = (words) => words.map(quoted).join(' ');

/** @param {string[]} words the arguments of `skep` */
export const line = (words) => shellLine(['skep', ...words]);

/** Its bytes, as shells escape them. @param {string} letter */
const escaped = (letter) =>
  [...new TextEncoder().encode(letter)].map((byte) => `\\x${byte.toString(16).padStart(2, '0')}`).join('');

/** @param {string} word */
function quoted(word) {
  if (/^[\w@%+=:,./-]+$/.test(word)) return word;
  if (/[\u0000-\u001f\u007f]/.test(word)) {
    return `$'${word.replace(/['\\]/g, '\\$&').replace(/[^ -~]/gu, escaped)}'`;
  }
  return `'${word.replaceAll("'", "'\\''")}'`;
}

/**
 * @param {string[]} words
 * @param {Record<string, string | Uint8Array>} [contents] of the files that it names
 * @returns {Promise<Printed>}
 */
export async function run(words, contents = {}) {
  const files = Object.fromEntries(Object.entries(contents).map(([name, content]) => [name, base64(content)]));
  try {
    const answer = await post('/api/run', { words, files });
    if (answer.status === 413) return { code: 1, out: '', err: 'The files are too large; use the command line.' };
    const result = await answer.json();
    return answer.ok ? result : { code: 1, out: '', err: result.error };
  } catch {
    return { code: 1, out: '', err: 'The dashboard is not responding. The command may have been carried out.' };
  }
}

/** Answers that are kept, and commands that are remembered. */
const ANSWERS_MAX = 30;
/** An answer is asked for again at most this often. */
const AGE_MIN = 2_000;
/** @typedef {{value: any, error: string, warnings: string, version: unknown, askedAt: number, isAsked: boolean}} Answer */
/** @type {Map<string, Answer>} */
const answers = new Map();

/** How many commands of this page may have changed the swarm. */
let changeCount = 0;

/** After a change, no answer is current, also if it is still on its way. */
export function expireAnswers() {
  changeCount += 1;
  for (const answer of answers.values()) Object.assign(answer, { version: undefined, askedAt: 0 });
}

/** What lists print: an object on each line. @param {string} text */
export const jsonLines = (text) =>
  text
    .split('\n')
    .filter(Boolean)
    .map((row) => JSON.parse(row));

/**
 * The JSON that a command prints, as far as it is there. It is asked for again when `version` has changed; until then the old
 * answer stays.
 * @param {string[]} words
 * @param {unknown} version
 * @param {(text: string) => any} [read]
 * @returns {Answer}
 */
export function ask(words, version, read = JSON.parse) {
  const key = words.join('\n');
  let answer = answers.get(key);
  if (!answer) {
    answer = { value: null, error: '', warnings: '', version: undefined, askedAt: 0, isAsked: false };
    answers.set(key, answer);
    if (answers.size > ANSWERS_MAX) answers.delete(/** @type {string} */ (answers.keys().next().value));
  }
  const isOld = answer.version !== version;
  if (isOld && !answer.isAsked) {
    const wait = answer.askedAt + AGE_MIN - Date.now();
    answer.isAsked = true;
    setTimeout(() => fill(answer, words, version, read), Math.max(0, wait));
  }
  return answer;
}

/**
 * @param {Answer} answer
 * @param {string[]} words
 * @param {unknown} version
 * @param {(text: string) => any} read
 */
async function fill(answer, words, version, read) {
  answer.askedAt = Date.now();
  const countBefore = changeCount;
  const { code, out, err } = await run(words);
  answer.isAsked = false;
  if (countBefore === changeCount) answer.version = version;
  [answer.error, answer.warnings] = code === 0 ? ['', err] : [err, ''];
  if (code === 0) answer.value = read(out);
  redraw();
}
