// The beginning: signs in with the secret of the link, then shows pages and keeps them up to date.

import { guardUnsentText, returnFocus } from './dialog.js';
import { show } from './dom.js';
import { drawWith, pauseDuringClicks, redraw } from './frame.js';
import { listenToKeys } from './keys.js';
import { connection, goLive } from './live.js';
import { offeredPages, PAGES } from './pages.js';
import { leaveLogs, pauseRecentLogs } from './pages/logs.js';
import { leaveSpec } from './pages/spec.js';
import { nothing } from './parts.js';
import { problems } from './problems.js';
import { followLinks, place } from './route.js';
import { access, readSession, returnFromProvider, signIn } from './session.js';
import { shell } from './shell.js';
import { setSignInError, signInPage } from './signin.js';

/** Times such as "5 s ago" are written anew this often. */
const CLOCK = 5_000;

/** The secrets of links have this length; other fragments are places in a page. @param {string} fragment */
const isSecret = (fragment) => /^[\w-]{43}$/.test(fragment);

function page() {
  const { page: name, id } = place();
  leaveSpec(id);
  const found = offeredPages().find((one) => one.name === name);
  if (!found || (id && !found.detail)) return nothing('There is no such page.');
  return id ? found.detail?.(id) : found.view();
}

function title() {
  const bad = problems().filter((problem) => problem.level === 'bad').length;
  const name = PAGES.find((one) => one.name === place().page)?.title ?? 'Skep';
  return `${bad ? `(${bad}) ` : ''}${name} · Skep`;
}

function begin() {
  goLive();
  setInterval(redraw, CLOCK);
  document.addEventListener('visibilitychange', pauseRecentLogs);
  redraw();
}

function draw() {
  if (access.signedIn && connection.state === 'signed out') access.signedIn = false;
  const views = access.signedIn ? shell(page()) : signInPage(() => location.reload());
  leaveLogs();
  document.getElementById('not-loaded')?.remove();
  show(document.body, views);
  returnFocus();
  const text = access.signedIn ? title() : 'Skep';
  if (document.title !== text) document.title = text;
}

drawWith(draw);
pauseDuringClicks();
// A canvas does not follow the theme by itself.
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', redraw);
followLinks();
listenToKeys();
guardUnsentText();
// A link to the address that the tab has already loads nothing by itself.
addEventListener('hashchange', () => !access.signedIn && isSecret(location.hash.slice(1)) && location.reload());
const secret = location.hash.slice(1);
await readSession();
if (isSecret(secret)) {
  history.replaceState(null, '', location.pathname + location.search);
  if (!access.signedIn) setSignInError(await signIn({ secret }));
}
if (location.pathname === '/signin') setSignInError(await returnFromProvider());
if (access.signedIn) begin();
else redraw();
