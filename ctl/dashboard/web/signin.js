// What somebody sees who is not signed in.

import { h } from './dom.js';
import { redraw } from './frame.js';
import { access, goToProvider, signIn } from './session.js';

let error = '';

/** @param {string} text */
export function setSignInError(text) {
  error = text;
}

/** @param {() => void} begin what follows */
export function signInPage(begin) {
  /** @param {SubmitEvent} event */
  const submit = async (event) => {
    event.preventDefault();
    const field = /** @type {HTMLInputElement} */ (document.getElementById('password'));
    error = await signIn({ secret: field.value });
    if (error) redraw();
    else begin();
  };
  /** @param {string} provider */
  const leave = async (provider) => {
    error = await goToProvider(provider);
    redraw();
  };
  const label = access.password ? (access.hasUsers ? 'Password or token' : 'Password') : 'Token';
  return [
    h(
      'main.signin',
      { key: 'signin', id: 'main' },
      h('img', { src: '/web/icon.svg', alt: '', width: 40, height: 40 }),
      h('h1', null, 'Skep'),
      access.providers.map((provider) =>
        h(
          'button.main',
          { key: provider, type: 'button', on: { click: () => leave(provider) } },
          `Sign in with ${provider}`,
        ),
      ),
      (!access.links || access.hasUsers) &&
        h(
          'form',
          { on: { submit } },
          h(
            'label',
            null,
            h('span', null, label),
            h('input', {
              id: 'password',
              type: 'password',
              autocomplete: 'current-password',
              required: true,
              autofocus: true,
            }),
          ),
          h('button.main', { type: 'submit' }, 'Sign in'),
        ),
      access.links &&
        h(
          'p',
          null,
          'Open the last link that ',
          h('code', null, 'skep dashboard'),
          ' has printed. Each link works once.',
        ),
      error && h('p.failure', { role: 'alert' }, error),
    ),
  ];
}
