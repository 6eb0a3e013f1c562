// Signing in, with the secret of a link, the password, a token or a provider; and what the session may do.

export const access = {
  signedIn: false,
  user: '',
  /** Each with its stack, which is empty for all. @type {[string, string][]} */
  permissions: [],
  password: false,
  links: false,
  hasUsers: false,
  /** @type {string[]} */
  providers: [],
  readOnly: false,
  version: '',
};

/** Where a browser was before it went to a provider. */
const RETURN_KEY = 'skep-return';

/**
 * Whether the session has a permission in a stack; without one, in all. The managers check it again.
 * @param {string} permission
 * @param {string} [stack]
 */
export const may = (permission, stack = '') =>
  access.permissions.some(([granted, where]) => granted === permission && (!where || where === stack));

/** Whether it has a permission in any stack. @param {string} permission */
export const maySomewhere = (permission) => access.permissions.some(([granted]) => granted === permission);

/** What the server says of this browser. */
export async function readSession() {
  const answer = await fetch('/api/session');
  Object.assign(access, await answer.json());
}

/** @param {string} path @param {unknown} body @param {AbortSignal} [signal] */
export const post = (path, body, signal) =>
  fetch(path, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body), signal });

/**
 * Returns why it was refused; nothing if it worked.
 * @param {{secret: string} | {providerAnswer: string}} proof
 */
export async function signIn(proof) {
  const answer = await post('/api/session', proof);
  if (answer.ok) {
    await readSession();
    return '';
  }
  return /** @type {string} */ ((await answer.json()).error);
}

/** Goes to the page of a provider, or returns why not. @param {string} provider */
export async function goToProvider(provider) {
  const { url, error } = await (await post('/api/session/provider', provider)).json();
  if (error) return /** @type {string} */ (error);
  window.sessionStorage.setItem(RETURN_KEY, location.pathname + location.search);
  location.assign(url);
  return '';
}

/** Completes the sign-in from which a provider has sent the browser back. Returns why it was refused. */
export function returnFromProvider() {
  const providerAnswer = location.search;
  history.replaceState(null, '', location.origin + (window.sessionStorage.getItem(RETURN_KEY) ?? '/'));
  return signIn({ providerAnswer });
}

export async function signOut() {
  await fetch('/api/session', { method: 'DELETE' });
  location.assign('/');
}
