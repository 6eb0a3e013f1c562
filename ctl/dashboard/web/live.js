// The stream of changes. It begins with everything, and goes on where it was after an interruption.
//
// The server sends something every five seconds. When nothing comes, as after a laptop has slept, the page opens a new
// stream itself. A page that nobody sees gives its stream up, because browsers allow only a few for each site.

import { redraw, redrawSoon } from './frame.js';
import { access, readSession } from './session.js';
import { apply, emptyTables, swarm } from './swarm.js';

/** Silence after which the connection counts as lost. */
const SILENCE_MAX = 12_000;
/** Pause before another attempt. */
const RETRY = 1_000;
/** How long a page that is hidden keeps its stream. */
const HIDDEN_MAX = 30_000;

/** `connecting` before the first rows, then `live` or `lost`; `signed out` if the session is over. */
export const connection = { state: 'connecting', heardAt: Date.now() };

/** The server's clock minus that of this machine. */
let clockOffset = 0;
/** The time by the server's clock. */
export const now = () => Date.now() + clockOffset;

/** @type {EventSource | null} */
let stream = null;
let lastId = '';
let hiddenAt = 0;
let openedAt = 0;

/** @param {string} state */
function setState(state) {
  if (connection.state === state) return;
  connection.state = state;
  redraw();
}

function close() {
  stream?.close();
  stream = null;
}

function open() {
  close();
  openedAt = Date.now();
  const source = new EventSource(`/api/live?after=${encodeURIComponent(lastId)}`);
  stream = source;
  /** Rows of a snapshot that is not whole yet; until then the page shows the old ones. */
  let fresh = emptyTables();
  let isWhole = true;
  /** @param {MessageEvent} event */
  const heard = (event) => {
    connection.heardAt = Date.now();
    if (event.lastEventId) lastId = event.lastEventId;
  };
  source.addEventListener('start', (event) => {
    heard(event);
    lastId = '';
    fresh = emptyTables();
    isWhole = false;
    clockOffset = Number(event.data) - Date.now();
  });
  source.addEventListener('message', (event) => {
    heard(event);
    apply(isWhole ? swarm.tables : fresh, JSON.parse(event.data));
    if (isWhole) {
      setState('live');
      redrawSoon();
    }
  });
  source.addEventListener('ready', (event) => {
    heard(event);
    isWhole = true;
    swarm.tables = fresh;
    swarm.version += 1;
    setState('live');
    redraw();
  });
  source.addEventListener('beat', (event) => {
    heard(event);
    clockOffset = Number(event.data) - Date.now();
    setState('live');
  });
  source.addEventListener('error', () => {
    if (stream !== source) return;
    close();
    setState('lost');
    checkSession();
  });
}

/** A stream does not say why it has ended: the session may be over, or have other permissions. */
async function checkSession() {
  try {
    await readSession();
    if (!access.signedIn) setState('signed out');
  } catch {
    // Nobody answers: it goes on trying.
  }
}

function watch() {
  if (connection.state === 'signed out') return;
  const time = Date.now();
  if (document.hidden) {
    hiddenAt ||= time;
    if (stream && time - hiddenAt > HIDDEN_MAX) close();
    return;
  }
  hiddenAt = 0;
  if (stream && time - Math.max(connection.heardAt, openedAt) > SILENCE_MAX) {
    close();
    setState('lost');
  }
  if (!stream && time - openedAt >= RETRY) open();
  // A page that is seen again is not live for having asked.
  const isOld = time - connection.heardAt > SILENCE_MAX && time - openedAt >= RETRY;
  if (isOld && connection.state === 'live') setState('lost');
}

/** Keeps the page up to date from now on. */
export function goLive() {
  connection.state = 'connecting';
  open();
  setInterval(watch, 500);
  document.addEventListener('visibilitychange', watch);
  window.addEventListener('online', watch);
}
