// A day's work on two machines with real engines, as an administrator, a deployer and a viewer. `skep` only creates the users
// and checks results. IMAGE is a busybox image, FIRST and SECOND are the machines, and the swarm has a repository
// for backups.

import assert from 'node:assert/strict';

import { complaints, confirm, inBrowser, link, open, review, skep, visit } from './browser.js';

/** @import {Browser, Page} from 'playwright-core' */

const { IMAGE, FIRST, SECOND = '' } = process.env;
const APP = `services:
  app:
    image: ${IMAGE}
    command: [sh, -c, 'test $$MODE = right && exec sleep 9999; printf "\\033[31mERR\\033[0m bad MODE\\n"; exit 3']
    environment: [MODE=wrong, PASSWORD=hunter2]
    stop_signal: KILL
    deploy: {restart_policy: {delay: 1s}, update_config: {monitor: 100ms}}
  web:
    image: ${IMAGE}
    command: sleep 9999
    stop_signal: KILL
    deploy: {replicas: 2, labels: [skep.canary=1], update_config: {monitor: 100ms}}
`;
const DATABASE = `services:
  db:
    image: ${IMAGE}
    command: sleep 9999
    stop_signal: KILL
    volumes: [data:/data]
    deploy: {labels: [skep.volume-backup=files], update_config: {monitor: 100ms}}
volumes: {data: {}}
`;

/** @param {Page} page @param {string} text */
const state = (page, text) => page.locator('.heading .status', { hasText: text }).waitFor();

/**
 * Types a line into a new shell, and waits for a text.
 * @param {Page} page
 * @param {string} line
 * @param {string | RegExp} text
 */
async function inShell(page, line, text) {
  await page.getByRole('button', { name: 'Terminal' }).click();
  await page.locator('.screen', { hasText: '#' }).waitFor();
  await page.keyboard.type(`${line}\n`);
  await page.locator('.screen', { hasText: text }).waitFor();
}

/** @param {Page} page */
const closeShell = (page) => page.getByRole('button', { name: 'Close' }).click();

/** A request that the page does not offer. @param {Page} page @param {string} path @param {unknown} body */
const request = (page, path, body) =>
  page.evaluate(
    async ([to, json]) =>
      (await fetch(to, { method: 'POST', headers: { 'content-type': 'application/json' }, body: json })).text(),
    [path, JSON.stringify(body)],
  );

/** @param {Browser} browser @param {string} role */
async function signedInAs(browser, role) {
  skep('user', 'create', role);
  skep('user', 'grant', '--stack=shop', role, role);
  const page = await open(await browser.newContext());
  await page.goto(new URL('/stacks', link).href);
  await page.getByLabel('Token').fill(skep('user', 'token', role).split('\n')[0]);
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: 'Stacks' }).waitFor();
  return page;
}

/** @param {Page} page */
async function deployAndRepair(page) {
  for (const [fields, refusal] of [
    ["volumes: ['/:/host']", 'bind'],
    ['env_file: /etc/passwd', 'upload this file too'],
    ["user: '${SKEP_SOCKET?not set}'", 'not set'],
  ]) {
    const refused = await review(page, 'Deploy', { 'Compose file': `services: {a: {image: a, ${fields}}}` });
    await refused.locator('.failure', { hasText: refusal }).waitFor();
    await refused.getByRole('button', { name: 'Cancel' }).click();
  }
  const dialog = await review(page, 'Deploy', { 'Compose file': APP });
  assert.match(await dialog.locator('.output').innerText(), /\+ service shop_app[^]*PASSWORD=•/);
  await confirm(dialog);

  await page.getByRole('log').getByText('ERR bad MODE').first().waitFor();
  await page.locator('.problems .output', { hasText: 'ERR bad MODE' }).waitFor();
  await visit(page, '/');
  await page.locator('.problems li.bad', { hasText: 'shop_app' }).getByRole('link', { name: 'Logs' }).click();
  await page.getByText('ERR bad MODE', { exact: true }).first().waitFor();
  await visit(page, '/services/shop_app');
  await confirm(await review(page, /^Edit variables/, { Variables: 'MODE=right\nPASSWORD=hunter3' }));
  await state(page, 'running, 1/1');
  await page.getByRole('table', { name: 'Differences' }).getByText('Env.PASSWORD').waitFor();
  assert.doesNotMatch(await page.content(), /hunter/);
  await page.getByRole('button', { name: 'Show values' }).click();
  await page.getByText('hunter2').waitFor();

  await visit(page, '/services/shop_web');
  await state(page, 'running, 2/2');
  await confirm(await review(page, /^Edit variables/, { Variables: 'RELEASE=2' }));
  await visit(page, '/');
  await page.getByText('waiting for promotion').first().waitFor({ state: 'attached' });
  await confirm(await review(page, /^Promote/));
  await visit(page, '/services/shop_web');
  await state(page, 'running, 2/2');

  await visit(page, '/stacks/shop');
  await page.getByRole('table', { name: 'Deployments' }).getByText('deployer').waitFor();
  await page.getByRole('button', { name: 'Edit', exact: true }).first().click();
  assert.equal(await page.getByLabel(/^compose.yaml/).inputValue(), APP);
}

/** @param {Page} page */
async function backUpAndRestore(page) {
  await visit(page, '/stacks/store');
  await page.getByRole('button', { name: /^Back up now/ }).click();
  await confirm(page.getByRole('dialog'));
  await page.getByRole('button', { name: /^Restore/ }).waitFor();
  skep('exec', 'store_db', 'rm', '/data/row');
  const task = skep('service', 'ps', '--quiet', '--no-trunc', '--filter=desired-state=running', 'store_db');
  await visit(page, '/backups');
  await page.getByRole('table', { name: 'Stored backups' }).getByText('store_data').waitFor();
  await visit(page, '/stacks/store');
  await confirm(await review(page, /^Restore/));
  await visit(page, `/tasks/${task}`);
  await state(page, 'shutdown');
  await visit(page, '/services/store_db');
  await state(page, 'running, 1/1');
  await inShell(page, 'cat /data/row', 'é42');
}

/** @param {Page} page */
async function moveAndDrain(page) {
  await visit(page, '/stacks');
  await confirm(await review(page, 'Deploy', { Stack: 'store', 'Compose file': DATABASE }));
  await page.getByRole('link', { name: 'store_db', exact: true }).click();
  await inShell(page, 'echo é$((6*7)) > /data/row; cat /data/row; stty size; sleep 777', /é42\d\d \d\d\d/);
  await closeShell(page);
  await inShell(page, "while ps | grep -q 'sleep 77[7]'; do sleep 1; done; echo gone$?", 'gone0');
  await closeShell(page);
  const from = skep('service', 'ps', '--format={{.Node}}', 'store_db');

  await visit(page, `/nodes/${from}`);
  assert.match(await (await review(page, 'Drain')).innerText(), /store_db.*sticky|sticky.*store_db/);
  await visit(page, '/volumes');
  await confirm(await review(page, /^Move/));
  await visit(page, `/nodes/${from === FIRST ? SECOND : FIRST}`);
  await page.getByRole('row', { name: /store_db.1 running/ }).waitFor();
  await visit(page, `/nodes/${from}`);
  await confirm(await review(page, 'Drain'));
  await state(page, 'drained');
  await visit(page, '/services/store_db');
  await inShell(page, 'cat /data/row; exit', 'é42');
  await page.getByText('The shell has ended.').waitFor();
}

/** @param {Page} page @param {string[]} offered for a service */
async function refusals(page, offered) {
  await visit(page, '/services/shop_app');
  await state(page, 'running, 1/1');
  assert.deepEqual(await page.locator('.heading button').allInnerTexts(), offered);
  const task = skep('service', 'ps', '--quiet', '--filter=desired-state=running', 'shop_app');
  assert.match(await request(page, '/api/terminal', { task, size: [80, 24] }), /lacks the permission 'exec'/);
  for (const words of [
    ['node', 'drain', SECOND],
    ['volume', 'move', `--to=${SECOND}`, 'x'],
    ['user', 'token', 'viewer'],
    ['notify', 'ls'],
  ]) {
    assert.match(await request(page, '/api/run', words), /lacks the permission 'administer'/);
  }
  await visit(page, `/nodes/${SECOND}`);
  assert.equal(await page.locator('main button').count(), 0);
}

/** A shell is audited, and ends with the role. @param {Page} page */
async function revocation(page) {
  await visit(page, '/services/shop_app');
  await inShell(page, 'seq 30000; echo $MODE', '30000right');
  assert.match(skep('audit'), /debugger +dashboard\S* +Exec +shop_app/);
  skep('user', 'grant', 'debugger', 'viewer');
  skep('user', 'revoke', '--stack=shop', 'debugger', 'debugger');
  await page.locator('dialog .failure').waitFor();
}

await inBrowser(async (administrator, browser) => {
  const deployer = await signedInAs(browser, 'deployer');
  await deployAndRepair(deployer);
  await refusals(deployer, ['Scale', 'Update', 'Restart', 'Roll back', 'Remove']);
  assert.match(
    await request(deployer, '/api/run', ['service', 'update', '--env-add=SKEP_SOCKET', 'shop_app']),
    /write NAME=VALUE/,
  );
  assert.match(await request(deployer, '/api/run', ['config', 'create', 'shop_x', '/etc/passwd']), /not found/);
  await deployer.close();

  const viewer = await signedInAs(browser, 'viewer');
  await refusals(viewer, []);
  const deployment = {
    words: ['stack', 'deploy', '--compose-file=a', 'shop'],
    files: { a: Buffer.from(APP).toString('base64') },
  };
  assert.match(await request(viewer, '/api/run', deployment), /lacks the permission/);
  assert.doesNotMatch(await request(viewer, '/api/run', ['service', 'inspect', 'shop_app']), /hunter/);
  assert.match(await request(viewer, '/api/run', ['stack', 'files', 'shop']), /lacks the permission/);
  await visit(viewer, '/stacks/shop');
  await viewer.getByRole('table', { name: 'Deployments' }).waitFor();
  assert.equal(await viewer.locator('main button').count(), 0);
  await viewer.close();

  await revocation(await signedInAs(browser, 'debugger'));
  await moveAndDrain(administrator);
  await backUpAndRestore(administrator);
  assert.deepEqual(complaints, []);
});
