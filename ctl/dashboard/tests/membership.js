// Adds, promotes, demotes and removes a manager, and loses the quorum. The dashboard runs on manager-1 of three.

import assert from 'node:assert/strict';

import { cause, complaints, confirm, eventually, inBrowser, obstacle, review, skep, visit } from './browser.js';

/** @import {Page} from 'playwright-core' */

const tokenReads = () => skep('audit', '--format={{.Action}}').split('GetKeys').length - 1;

/** @param {Page} page @param {string} name */
const row = (page, name) => page.getByRole('row', { name: new RegExp(`^${name} `) });

/** @param {Page} page @param {string} text */
const role = (page, text) => page.locator('.facts div', { hasText: 'Role' }).getByText(text, { exact: true }).waitFor();

/** The token shows only on request. The command is run as it is shown. @param {Page} page */
async function add(page) {
  await visit(page, '/');
  const reads = tokenReads();
  await page.keyboard.press('Control+k');
  await page.getByRole('combobox').fill('add a machine');
  await page.keyboard.press('Enter');
  const dialog = page.getByRole('dialog', { name: 'Add a machine' });
  await dialog.getByText('2377/tcp').waitFor();
  await dialog.getByLabel('Role').selectOption('manager');
  assert.doesNotMatch(await page.content(), /SWMTKN/);
  assert.equal(tokenReads(), reads);

  await dialog.getByRole('button', { name: 'Show the join command' }).click();
  const [, command] = /skep (swarm join --token .*)/.exec(await dialog.locator('.output').innerText()) ?? [];
  await eventually(() => assert.equal(tokenReads(), reads + 1));
  await dialog.getByRole('button', { name: 'Close' }).click();

  await page.getByRole('heading', { name: 'Nodes' }).waitFor();
  skep(`--socket=${await cause('start manager-4')}`, ...command.trim().split(' '));
  const steps = page.locator('.lines > li', { hasText: 'manager-4' }).locator('.steps li');
  const done = ['Certificate', 'Health check', 'Catching up', 'Voting'].map((step) => `${step}: done`);
  await eventually(async () => assert.deepEqual(await steps.allTextContents(), done));
  await visit(page, '/managers');
  await page.getByText('4 of 4, can lose 1').waitFor();
}

/** A promotion shows the step that it has reached. @param {Page} page */
async function demoteAndPromote(page) {
  await visit(page, '/nodes/manager-4');
  assert.match(await obstacle(page, 'Remove'), /First demote it/);
  await confirm(await review(page, 'Demote'));
  await role(page, 'worker');
  assert.match(await obstacle(page, 'Remove'), /still connected/);

  const promotion = await review(page, 'Promote');
  await cause('freeze manager-4');
  await confirm(promotion);
  await page.locator('.steps li', { hasText: 'Health check: in progress' }).waitFor();
  await cause('thaw manager-4');
  await page.locator('.steps li', { hasText: 'Voting: done' }).waitFor();
  await role(page, 'manager');
}

/** @param {Page} page */
async function remove(page) {
  await cause('kill manager-4');
  await page.locator('.heading .status.bad').waitFor();
  await confirm(await review(page, 'Demote'));
  await confirm(await review(page, 'Remove'));
  await row(page, 'manager-3').waitFor();
  await row(page, 'manager-4').waitFor({ state: 'detached' });
  assert.doesNotMatch(skep('node', 'ls'), /manager-4/);
}

/** Each mark on the map is in its legend. @param {Page} page */
async function topology(page) {
  // The second transfer finds nothing to do.
  for (let turn = 0; turn < 2; turn++) skep('raft', 'transfer', 'manager-2');
  skep('node', 'update', '--availability=drain', 'worker-1');
  // The map is a canvas, so the test notes what is written on it.
  await page.addInitScript(`{
    const { fillText } = CanvasRenderingContext2D.prototype;
    window.written = new Set();
    CanvasRenderingContext2D.prototype.fillText = function (text, ...rest) {
      window.written.add(text);
      fillText.call(this, text, ...rest);
    };
  }`);
  await visit(page, '/topology');
  // Managers without an engine are drained.
  for (const name of ['★○ manager-2', '◆○ manager-1', '○ worker-1', 'worker-2'])
    await eventually(async () => assert.ok(await page.evaluate(`written.has('${name}')`), name));
  assert.match(await page.locator('.legend').innerText(), /★ leader\s+◆ manager\s+○ drained/);
}

/** @param {Page} page */
async function loseTheQuorum(page) {
  await visit(page, '/managers');
  await cause('kill manager-3');
  await page.getByText('2 of 3, can lose none').waitFor();
  assert.match(await obstacle(page, /^Demote: Demote manager-2/), /would lose its quorum/);

  await cause('kill manager-2');
  await page.getByText('1 of 3, no majority').waitFor();
  await visit(page, '/');
  await page.locator('.tile', { hasText: /Managers\s*1 of 3\s*no majority/ }).waitFor();
  await page.locator('h1 .status.bad').waitFor();
  await page.getByRole('alert').getByText('The swarm has no leader').waitFor();
  assert.match(await obstacle(page, 'Deploy'), /no leader/);
  await visit(page, '/nodes');
  for (const dead of ['manager-2', 'manager-3']) await row(page, dead).locator('.status.bad').waitFor();
  assert.doesNotMatch(await page.getByRole('table').innerText(), /ready|leader/);

  for (const dead of ['manager-2', 'manager-3']) await cause(`restart ${dead}`);
  await visit(page, '/managers');
  await page.getByText('3 of 3, can lose 1').waitFor();
}

/** @param {Page} page */
async function demoteTheOwnManager(page) {
  const dialog = await review(page, /^Demote: Demote manager-1/);
  await dialog.getByText(/This dashboard runs on it.*manager-2 .*manager-3/).waitFor();
  await dialog.getByText('2 managers remain, and none may fail afterwards').waitFor();
  await confirm(dialog);

  await page.getByRole('link', { name: 'Overview' }).click();
  for (const load of [() => {}, () => page.reload()]) {
    await load();
    await page
      .getByRole('alert')
      .getByText(/Run skep dashboard on a manager: manager-2 .*manager-3/)
      .waitFor();
    await page.getByRole('heading', { name: 'Last known state' }).waitFor();
    await page.locator('.connection').getByText('Not live').waitFor();
    assert.doesNotMatch(await page.locator('main').innerText(), /3 of 3|led by|Everything runs/);
  }

  skep(`--socket=${await cause('locate manager-2')}`, 'node', 'promote', 'manager-1');
  await page.locator('.tile', { hasText: '3 of 3' }).waitFor();
  await page.getByRole('alert').waitFor({ state: 'detached' });
  skep('network', 'create', 'after-promotion');
  await page.getByRole('link', { name: 'Networks' }).click();
  await page.getByRole('rowheader', { name: 'after-promotion' }).waitFor();
}

/** Whoever came by a link can sign out, and a new link works in the same tab. @param {Page} page */
async function signOutAndIn(page) {
  skep('user', 'create', 'ann');
  await page.getByRole('button', { name: 'Sign out' }).click();
  await page.getByLabel('Token').fill('mistyped');
  await page.getByRole('button', { name: 'Sign in' }).click();
  await page.getByText('this is not a token').waitFor();

  // After a wrong attempt, the next one is refused for a second.
  const link = await cause('print a link');
  await eventually(async () => {
    await page.goto(link);
    await page.getByRole('button', { name: 'Sign out' }).waitFor({ timeout: 3_000 });
  });
}

await inBrowser(async (page) => {
  for (const step of [add, demoteAndPromote, remove, topology, loseTheQuorum, demoteTheOwnManager]) await step(page);
  assert.deepEqual(complaints, []);
  await signOutAndIn(page);
});
