// What the scripts with a real browser share. Their arguments: the dashboard's link, and the folder with the packages.
// `skep` is on the path, and SKEP_SOCKET is the swarm's. They end with an error if something is not as it should be.

import { execFileSync } from 'node:child_process';
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline/promises';
import { setTimeout } from 'node:timers/promises';

/** @import {Browser, BrowserContext, Page} from 'playwright-core' */

export const [link, packages] = process.argv.slice(2);
const require = createRequire(`${packages}/`);
/** @type {typeof import('playwright-core')} */
const { chromium } = require('playwright-core');
export const axe = require.resolve('axe-core');

/** Several browsers and a thousand workers may share two cores with other tests. */
const TIMEOUT = 120_000;
const POLL_INTERVAL = 500;
export const PATHS = [
  '/',
  '/topology',
  '/services',
  '/stacks',
  '/tasks',
  '/nodes',
  '/networks',
  '/volumes',
  '/images',
  '/certificates',
  '/secrets',
  '/configs',
  '/managers',
  '/backups',
  '/notifications',
  '/users',
  '/events',
  '/logs',
];

/** Runs `skep` as another client. @param {...string} words */
export const skep = (...words) => execFileSync('skep', words, { encoding: 'utf8' }).trim();

/** Repeats a check until it passes. @param {() => unknown} check */
export async function eventually(check) {
  for (const deadline = Date.now() + TIMEOUT; ; await setTimeout(POLL_INTERVAL)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** Has the test that runs this script do something to its processes, and returns its answer. @param {string} what */
export async function cause(what) {
  const test = createInterface({ input: process.stdin, output: process.stdout });
  return test.question(`${what}\n`).finally(() => test.close());
}

/** What the browser complained about. @type {string[]} */
export const complaints = [];

/** @param {BrowserContext} context */
export async function open(context) {
  const page = await context.newPage();
  page.setDefaultTimeout(TIMEOUT);
  page.on('pageerror', (error) => complaints.push(`${page.url()}: ${error.stack}`));
  page.on('dialog', (dialog) => {
    if (dialog.type() === 'beforeunload') dialog.dismiss();
    else complaints.push(`a script of others ran: ${dialog.message()}`);
  });
  page.on('console', (message) => message.type() === 'error' && complaints.push(`${page.url()}: ${message.text()}`));
  return page;
}

/** Loads a page, and waits until it shows the swarm. @param {Page} page @param {string} path */
export async function visit(page, path) {
  await page.goto(new URL(path, link).href);
  await page.locator('main h1').waitFor();
}

/**
 * Presses an action, fills its fields in, and returns its window when it shows the dry run.
 * @param {Page} page
 * @param {string | RegExp} name
 * @param {Record<string, string>} [values]
 */
export async function review(page, name, values = {}) {
  await page.locator('main').getByRole('button', { name, exact: true }).first().click();
  const dialog = page.getByRole('dialog');
  for (const [label, value] of Object.entries(values))
    await dialog
      .getByLabel(new RegExp(`^${label}`))
      .first()
      .fill(value);
  if (Object.keys(values).length) await dialog.getByRole('button', { name: 'Review' }).click();
  await dialog.locator('.printed').waitFor();
  return dialog;
}

/** Runs the action of a window. @param {import('playwright-core').Locator} dialog */
export async function confirm(dialog) {
  await dialog.locator('[type=submit]', { hasNotText: 'Review' }).click();
  await dialog.locator('[type=submit]').waitFor({ state: 'detached' });
  // It stays open for new warnings.
  await dialog.page().keyboard.press('Escape');
  await dialog.waitFor({ state: 'detached' });
}

/** Presses a button that cannot be used, and returns the reason that it gives. @param {Page} page @param {string | RegExp} name */
export async function obstacle(page, name) {
  const button = page.locator('main').getByRole('button', { name, exact: true, disabled: true }).first();
  await button.press('Enter');
  const reason = await page.getByRole('dialog').getByRole('alert').innerText();
  await page.getByRole('dialog').getByRole('button', { name: 'Close' }).click();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  return reason;
}

export function launch() {
  const isRoot = process.getuid?.() === 0;
  return chromium.launch({
    executablePath: '/usr/bin/chromium-headless-shell',
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--no-first-run',
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-sync',
      ...(isRoot ? ['--no-sandbox'] : []),
    ],
  });
}

/** Runs `use` with a page that is signed in. @param {(page: Page, browser: Browser) => Promise<void>} use */
export async function inBrowser(use) {
  const browser = await launch();
  try {
    const context = await browser.newContext();
    const page = await open(context);
    await visit(page, link);
    await use(page, browser);
  } catch (error) {
    console.error(complaints.join('\n'));
    for (const page of browser.contexts().flatMap((context) => context.pages()))
      console.error((await page.innerText('body')).slice(-3_000));
    throw error;
  } finally {
    await browser.close();
  }
}
