// The fields in the window of an action.

/** @import {Field, Values} from './actions/action.js' */

import { h } from './dom.js';
import { decodeText } from './files.js';
import { grouped } from './swarm.js';

/**
 * `changed` is told whether the value is complete, which typed text is not.
 * @typedef {{values: Values, uploads: Record<string, Uint8Array>, changed: (isComplete: boolean) => Promise<void> | void,
 *   failed: (message: string) => void}} Form
 */

/** With Base64, this fits into a request. */
const UPLOAD_BYTES_MAX = 4 * 2 ** 20;

/** @param {Field} field @param {Form} form @param {HTMLInputElement} input */
async function upload(field, form, input) {
  const files = [...(input.files ?? [])];
  try {
    if (files.reduce((sum, file) => sum + file.size, 0) > UPLOAD_BYTES_MAX)
      throw new Error('The files are larger than 4 MiB.');
    const contents = await Promise.all(files.map(async (file) => new Uint8Array(await file.arrayBuffer())));
    // Files from several folders are chosen one folder after the other.
    if (field.type === 'files') files.forEach((file, index) => (form.uploads[file.name] = contents[index]));
    else if (contents.length) form.values[field.name] = decodeText(contents[0]);
    form.changed(true);
  } catch (error) {
    form.failed(/** @type {Error} */ (error).message);
  }
  input.value = '';
}

/** @param {Field} field @param {Form} form */
function fieldView(field, form) {
  const { name, label, hint, type, options = [], texts = options } = field;
  const value = form.values[name];
  const input = (/** @type {{target: HTMLInputElement}} */ { target }) => {
    form.values[name] = type === 'checkbox' && !target.checked ? '' : target.value;
    form.changed(type === 'checkbox' || type === 'select');
  };
  const change = (/** @type {{target: HTMLInputElement}} */ { target }) => upload(field, form, target);
  const title = h('span', null, label, hint && h('small', null, ` ${hint}`));
  const text = {
    value,
    required: !field.optional,
    spellcheck: 'false',
    autocapitalize: 'off',
    autocomplete: type === 'password' ? 'new-password' : 'off',
    on: { input },
  };
  switch (type) {
    case 'checkbox':
      return h('label.check', { key: name }, h('input', { type, checked: Boolean(value), on: { input } }), title);
    case 'select':
      return h(
        'label',
        { key: name },
        title,
        h(
          'select',
          { value, on: { input } },
          options.map((one, at) => h('option', { value: one }, texts[at])),
        ),
      );
    case 'files':
      return h(
        'label',
        { key: name },
        title,
        h('input', { type: 'file', multiple: true, on: { change } }),
        h('small', null, Object.keys(form.uploads).join(', ')),
      );
    case 'lines':
    case 'document':
      return h(
        'div.document',
        { key: name },
        // The element has no carriage returns, and would be set again at each drawing.
        h(
          'label',
          null,
          title,
          h('textarea', {
            ...text,
            value: value.replace(/\r\n?/g, '\n'),
            rows: field.rows ?? (field.group ? 4 : 9),
            wrap: 'off',
          }),
        ),
        type === 'document' && h('input', { type: 'file', 'aria-label': `Upload: ${label}`, on: { change } }),
      );
    default:
      return h(
        'label',
        { key: name, class: field.isNarrow ? 'narrow' : null },
        title,
        h('input', { ...text, type, min: type === 'number' ? '0' : null }),
      );
  }
}

/** @param {Field[]} fields @param {Form} form */
export const fieldViews = (fields, form) =>
  [...grouped(fields, (field) => field.group ?? '')].map(([group, members]) => {
    const views = members.map((field) => fieldView(field, form));
    return group ? h('details', { key: group }, h('summary', null, group), views) : views;
  });
