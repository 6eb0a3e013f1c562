// What the windows keep and refuse, and what pages say when they have nothing to show. The swarm is one of `skepd dev`.

import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';

import { complaints, confirm, eventually, inBrowser, obstacle, review, skep, visit } from './browser.js';

/** @import {Page} from 'playwright-core' */

const FILE = `services:
  web: {image: '\${IMG}', restart: always, deploy: {update_config: {monitor: 2s}}}
  agent: {image: agent, deploy: {mode: global, update_config: {monitor: 100ms}}}
`;

const image = () => skep('service', 'inspect', '--format={{.Spec.TaskTemplate.ContainerSpec.Image}}', 'shop_web');

/** @param {Page} page @param {string} text */
const state = (page, text) => page.locator('.heading .status').getByText(text, { exact: true }).waitFor();

/** A reload asks before it discards the file. @param {Page} page */
async function deploy(page) {
  await visit(page, '/');
  await page.getByRole('button', { name: 'Deploy' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Stack').fill('shop');
  await dialog.getByLabel(/^Compose file/).fill(FILE);
  const [question] = await Promise.all([page.waitForEvent('dialog'), page.evaluate('location.reload()')]);
  assert.equal(question.type(), 'beforeunload');
  assert.equal(await dialog.getByLabel(/^Compose file/).inputValue(), FILE);

  await dialog.getByText('Variables and other files').click();
  await dialog.getByLabel(/^Variables/).fill('IMG=app:1');
  await dialog.getByRole('button', { name: 'Review' }).click();
  await confirm(dialog);
  await state(page, 'running');
}

/** The editor forgets a value that was rolled back, and uses one that was stored later. @param {Page} page */
async function variables(page) {
  await confirm(await review(page, 'Edit', { IMG: 'sim:crash' }));
  await page.getByText('shop: the last deployment has failed').waitFor();
  await confirm(await review(page, 'Roll back'));
  await state(page, 'running');

  skep('env', 'set', '--project-name=shop', 'IMG=app:2');
  const edit = page.locator('.heading').getByRole('button', { name: 'Edit' });
  await edit.click();
  const dialog = page.getByRole('dialog');
  assert.equal(await dialog.getByLabel(/^IMG/).inputValue(), '');
  await dialog.getByRole('button', { name: 'Review' }).click();
  await confirm(dialog);
  await eventually(() => assert.equal(image(), 'app:2'));
  assert.ok(await edit.evaluate((button) => button === document.activeElement), 'the button has the focus again');
}

/** @param {Page} page */
async function stop(page) {
  await page.getByRole('row', { name: /^4 .* complete/ }).waitFor();
  await page.getByRole('button', { name: 'Stop', exact: true }).click();
  await page.getByRole('dialog').getByText('these keep running: agent.').waitFor();
  await confirm(page.getByRole('dialog'));
  await state(page, 'partly stopped');
}

/** @param {Page} page */
async function secrets(page) {
  await visit(page, '/secrets');
  await page.getByRole('button', { name: 'Create secret' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Name').fill('-x');
  await dialog.getByLabel(/^Content/).fill('sesame');
  await dialog.getByRole('button', { name: 'Create secret' }).click();
  await dialog.getByText('"Name" must begin with a letter or a digit.').waitFor();
  await dialog.getByRole('button', { name: 'Cancel' }).click();

  execFileSync('skep', ['secret', 'create', 'key', '-'], { input: 'sesame' });
  skep('service', 'create', '--detach', '--name=reader', '--secret=key', 'app');
  assert.match(await obstacle(page, /^Remove: Remove secret key/), /in use by reader/);
}

/** The pages and the commands say that a worker is simulated. @param {Page} page */
async function simulatedWorker(page) {
  await visit(page, '/nodes/worker-1');
  for (const name of ['Promote', 'Reboot']) {
    assert.match(await obstacle(page, name), /simulated/);
    assert.match(spawnSync('skep', ['node', name.toLowerCase(), 'worker-1'], { encoding: 'utf8' }).stderr, /simulated/);
  }
}

/** @param {Page} page */
async function emptyPages(page) {
  await visit(page, '/backups');
  await page.getByText('This swarm has none').waitFor();
  assert.doesNotMatch(await page.locator('main').innerText(), /Error/);
  await visit(page, `/logs?service=${skep('service', 'inspect', '--format={{.ID}}', 'reader')}&q=absent`);
  await page.getByText(/^None of the last .* matches the search/).waitFor();
}

/** @param {Page} page */
async function phone(page) {
  await page.setViewportSize({ width: 400, height: 800 });
  for (const path of ['/', '/stacks/shop', '/managers']) {
    await visit(page, path);
    const small = await page.evaluate(() =>
      [...document.querySelectorAll('button, a.button, .choice a')]
        .filter((button) => button.checkVisibility() && button.getBoundingClientRect().height < 44)
        .map((button) => button.outerHTML),
    );
    assert.deepEqual(small, [], path);
  }
}

await inBrowser(async (page) => {
  for (const step of [deploy, variables, stop, secrets, simulatedWorker, emptyPages, phone]) await step(page);
  assert.deepEqual(complaints, []);
});
