// Looks after an application as an administrator does: deploys it, names it, edits it, and is told of problems.
// WEBHOOK is a server that accepts every request.

import assert from 'node:assert/strict';

import { confirm, review, skep, visit } from './browser.js';

/** @import {Page} from 'playwright-core' */

const FILE = `# <img src=x onerror=alert(1)>
services:
  web:
    image: nginx:1.27
    environment:
      PASSWORD: \${PASSWORD}
    deploy: {update_config: {monitor: 100ms}}
`;
const PASSWORD = 'a "b" $c \\ #d';

const web = () => JSON.parse(skep('service', 'inspect', '--format=json', 'shop_web')).Spec;

/** @param {Page} page @param {number} number */
const deployed = (page, number) => page.getByRole('row', { name: new RegExp(`^${number} .* complete root`) }).waitFor();

/** @param {Page} page */
async function deploy(page) {
  await visit(page, '/');
  await page.getByRole('button', { name: 'Deploy' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Stack').fill('shop');
  await dialog.getByLabel(/^Compose file/).fill(FILE);
  await dialog.getByText('Variables and other files').click();
  await dialog.getByLabel(/^Variables/).fill('PASSWORD=hunter2');
  await dialog.getByRole('button', { name: 'Review' }).click();
  const planned = await dialog.locator('.output').innerText();
  assert.match(planned, /^Summary:\n +web: new/);
  assert.doesNotMatch(planned, /ForceUpdate/);
  await confirm(dialog);
  await deployed(page, 1);
  assert.ok('skep.compose' in web().Labels, 'it is a project');
}

/** This swarm has no proxy, so the site fails although its task runs. @param {Page} page */
async function addName(page) {
  await confirm(await review(page, /^Add host name/, { 'Host name': 'https://Shop.example.org/', Port: '8080' }));
  await page.getByRole('table', { name: 'Sites' }).locator('.status.bad', { hasText: 'has no route' }).waitFor();
  await page.getByRole('table', { name: 'Services' }).locator('.status.bad').waitFor();
  await page.locator('.problems li', { hasText: 'skep proxy enable' }).waitFor();
  await visit(page, '/certificates');
  await page.locator('td .status.bad', { hasText: 'failed' }).waitFor();
  await visit(page, '/');
  const site = page.locator('.application', { hasText: 'in trouble' }).getByRole('link', { name: 'shop.example.org' });
  assert.equal(await site.getAttribute('href'), 'https://shop.example.org');
}

/** The file comes back as it was written, and keeps the new name. @param {Page} page */
async function edit(page) {
  // A project with a site needs it.
  skep('network', 'create', '--driver=overlay', 'skep-proxy');
  await visit(page, '/stacks/shop');
  await page.getByRole('button', { name: 'Edit', exact: true }).click();
  const dialog = page.getByRole('dialog');
  const file = dialog.getByLabel(/^compose.yaml/);
  const text = await file.inputValue();
  assert.ok(text.startsWith(FILE) && text.includes('skep.https: Shop.example.org:8080'), text);
  assert.equal(await dialog.getByLabel(/^PASSWORD/).inputValue(), '');
  assert.doesNotMatch(await dialog.innerText(), /have changed since/, 'the file has the only change');
  await file.fill(text.replace('image:', 'imgae:'));
  await dialog.getByLabel(/^PASSWORD/).fill('a');
  await dialog.getByRole('button', { name: 'Review' }).click();
  await dialog.locator('figure', { hasText: 'Line 4 of compose.yaml' }).getByText('imgae').waitFor();
  await dialog.getByLabel(/^PASSWORD/).fill('');
  await file.fill(text.replace('1.27', '1.28'));
  for (let count = 0; count < 3; count += 1) await page.keyboard.press('Escape');
  await dialog.getByText('To discard your changes, press Cancel.').waitFor();
  await dialog.getByRole('button', { name: 'Review' }).click();
  await dialog.locator('.output', { hasText: 'nginx:1.28' }).waitFor();
  assert.doesNotMatch(await dialog.locator('.output').innerText(), /PASSWORD/, 'the variable keeps its value');
  await dialog.getByLabel(/^PASSWORD/).fill(PASSWORD);
  await dialog.getByRole('button', { name: 'Review' }).click();
  await dialog.locator('.output', { hasText: 'nginx:1.28' }).waitFor();
  assert.doesNotMatch(await dialog.innerText(), /have changed since/);
  assert.match(await dialog.locator('.changes del').innerText(), /^4- +image: nginx:1.27$/);
  await confirm(dialog);
  // The change of the form has become deployment 2.
  await deployed(page, 3);
  await page.getByText('web: image nginx:1.27 -> nginx:1.28').waitFor();
  const { Labels: labels, TaskTemplate: task } = web();
  assert.deepEqual(task.ContainerSpec.Env, [`PASSWORD=${PASSWORD}`]);
  assert.match(labels['skep.https'], /^Shop.example.org:8080/);
}

/** The window names the deployment, its images, and the host name that it lacks. @param {Page} page */
async function previewRollback(page) {
  await visit(page, '/stacks/shop');
  await page.getByRole('row', { name: /^3 .* complete/ }).waitFor();
  await page.getByRole('row', { name: /^2 .* recorded changes that were made without a deployment/ }).waitFor();
  const dialog = await review(page, /^Roll back to it.* 1$/);
  await dialog.getByText('This returns to deployment 1, and changes the image of shop_web to nginx:1.27.').waitFor();
  await dialog.getByText('Visitors can no longer reach shop.example.org').waitFor();
  await dialog.getByRole('button', { name: 'Cancel' }).click();
  await review(page, 'Roll back');
  await dialog.getByText(/^skep stack rollback --detach --to=\d shop$/).waitFor();
  await dialog.getByRole('button', { name: 'Cancel' }).click();
}

/** @param {Page} page */
async function undo(page) {
  await confirm(await review(page, /^Remove: Remove shop.example.org/));
  await page.getByText('It has no host name.').waitFor();
  await confirm(await review(page, /^Roll back to it.* 2$/));
  await deployed(page, 5);
  assert.match(web().TaskTemplate.ContainerSpec.Image, /^nginx:1.27/);
  // Deployment 2 has no files of its own.
  await page.getByRole('button', { name: 'Edit', exact: true }).click();
  await page.getByText('the files of deployment 3').waitFor();
  skep('stack', 'rollback', '--detach', '--to=3', 'shop');
  await page.getByText('root has deployed number 6 since you opened this').waitFor();
}

/** @param {Page} page */
async function stopAndStart(page) {
  await visit(page, '/stacks/shop');
  await deployed(page, 6);
  for (const [name, next, replicas] of /** @type {const} */ ([
    ['Stop', 'Start', 0],
    ['Start', 'Stop', 1],
  ])) {
    await page.getByRole('button', { name, exact: true }).click();
    await confirm(page.getByRole('dialog'));
    await page.getByRole('button', { name: next, exact: true }).waitFor();
    assert.equal(web().Mode.Replicated.Replicas, replicas);
  }
}

/** A stored value is in no command line and on no page. @param {Page} page */
async function storeVariable(page) {
  await visit(page, '/stacks/shop');
  await page.getByRole('button', { name: /^Add variable/ }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel(/^Name/).fill('API_KEY');
  await dialog.getByLabel(/^Value/).fill('sesame');
  await dialog.getByRole('button', { name: 'Add variable' }).click();
  await dialog.getByText('Stored API_KEY for shop').waitFor();
  await dialog.getByRole('button', { name: 'Close' }).click();
  await page.getByRole('table', { name: 'Stored variables' }).getByText('API_KEY').waitFor();
  assert.doesNotMatch(await page.content(), /sesame/);
  assert.equal(skep('env', 'ls', '-p', 'shop', '--show-values', '--format={{.Value}}').trim(), 'sesame');
}

/** No cell of a table is hidden or cut on a phone. @param {Page} page */
async function narrowScreen(page) {
  const size = page.viewportSize();
  await page.setViewportSize({ width: 400, height: 800 });
  for (const path of ['/stacks/shop', '/tasks', '/networks']) {
    await visit(page, path);
    await page.locator('tbody th').first().waitFor();
    // One script finds and measures the cells. A cell that is removed between two calls has no width.
    const lost = await page.evaluate(() =>
      [...document.querySelectorAll('tbody :is(th, td)')]
        .filter((cell) => cell.textContent && (!cell.clientWidth || cell.scrollWidth > cell.clientWidth + 1))
        .map((cell) => cell.textContent),
    );
    assert.deepEqual(lost, [], path);
  }
  if (size) await page.setViewportSize(size);
}

/** The URL reaches the managers, but neither the command line nor any page. @param {Page} page */
async function notifications(page) {
  await visit(page, '/notifications');
  await page.getByRole('button', { name: 'Add receiver' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel(/^Name/).fill('hook');
  await dialog.getByLabel(/^URL/).fill(`${process.env.WEBHOOK}/sesame`);
  await dialog.getByText('skep notify add hook -', { exact: true }).waitFor();
  await confirm(dialog);
  await page.getByRole('button', { name: /^Test/ }).click();
  await dialog.getByRole('button', { name: 'Test' }).click();
  await dialog.getByText('accepted a test').waitFor();
  assert.doesNotMatch(await page.content(), /sesame/);
  await dialog.getByRole('button', { name: 'Close' }).click();
  await page.getByRole('button', { name: /^Remove/ }).click();
  await confirm(dialog);
  await page.getByText('Nobody is told').waitFor();
}

/** Leaves the stack `shop`. @param {Page} page */
export async function applicationLife(page) {
  const steps = [
    deploy,
    addName,
    edit,
    previewRollback,
    undo,
    stopAndStart,
    storeVariable,
    narrowScreen,
    notifications,
  ];
  for (const step of steps) await step(page);
}
