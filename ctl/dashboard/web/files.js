// The contents of files, as people save them and as the server takes them.

/** @param {string | Uint8Array} content */
export function base64(content) {
  const bytes = typeof content === 'string' ? new TextEncoder().encode(content) : content;
  return window.btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));
}

/** The text in UTF-8, or UTF-16 with a byte-order mark. It throws for anything else. @param {Uint8Array} bytes */
export function decodeText(bytes) {
  const [first, second] = bytes;
  let encoding = 'utf-8';
  if (first === 0xff && second === 0xfe) encoding = 'utf-16le';
  if (first === 0xfe && second === 0xff) encoding = 'utf-16be';
  try {
    const text = new window.TextDecoder(encoding, { fatal: true }).decode(bytes);
    if (!text.includes('\0')) return text;
  } catch {
    // The message follows.
  }
  throw new Error('This is not text in UTF-8 or UTF-16. Save it as UTF-8, or use the command line.');
}
