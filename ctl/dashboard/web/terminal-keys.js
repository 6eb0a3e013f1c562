// What a terminal sends for a key or a paste.

const ESCAPE = '\x1b';
/** @type {Record<string, string>} */
const PLAIN = { Enter: '\r', Backspace: '\x7f', Tab: '\t', Escape: ESCAPE };
/** @type {Record<string, string>} */
const LETTERS = {
  ArrowUp: 'A',
  ArrowDown: 'B',
  ArrowRight: 'C',
  ArrowLeft: 'D',
  End: 'F',
  Home: 'H',
  F1: 'P',
  F2: 'Q',
  F3: 'R',
  F4: 'S',
};
/** @type {Record<string, number>} */
const NUMBERS = { Insert: 2, Delete: 3, PageUp: 5, PageDown: 6, F5: 15, F6: 17, F7: 18, F8: 19, F9: 20, F10: 21 };

/**
 * Empty for what is left to the browser: text, pasting, and Shift-Tab, which leaves the terminal.
 * @param {{key: string, ctrlKey?: boolean, altKey?: boolean, shiftKey?: boolean, metaKey?: boolean}} event
 * @param {boolean} applicationKeys
 */
export function keyText({ key, ctrlKey = false, altKey = false, shiftKey = false, metaKey }, applicationKeys) {
  // Windows reports AltGr as Ctrl and Alt.
  if (metaKey || (ctrlKey && altKey) || (shiftKey && ['Tab', 'Insert'].includes(key))) return '';
  const modifiers = Number(shiftKey) + 2 * Number(altKey) + 4 * Number(ctrlKey);
  if (key in LETTERS && modifiers) return `${ESCAPE}[1;${modifiers + 1}${LETTERS[key]}`;
  if (key in LETTERS) return `${ESCAPE}${applicationKeys || key[0] === 'F' ? 'O' : '['}${LETTERS[key]}`;
  if (key in NUMBERS) return `${ESCAPE}[${NUMBERS[key]}~`;
  if (key in PLAIN) return (altKey ? ESCAPE : '') + PLAIN[key];
  if (ctrlKey && /^[a-uw-z@[\\\]^_ ]$/i.test(key)) return String.fromCharCode(key.charCodeAt(0) & 0x1f);
  return altKey && /^[a-z.]$/.test(key) ? ESCAPE + key : '';
}

/** @param {string} text @param {boolean} isBracketed */
export function pasteText(text, isBracketed) {
  const plain = text.replace(/\r?\n/g, '\r').replaceAll(ESCAPE, '');
  return isBracketed ? `${ESCAPE}[200~${plain}${ESCAPE}[201~` : plain;
}
