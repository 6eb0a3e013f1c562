// Uses the dashboard of a small swarm as a person does.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';

import { applicationLife } from './applications.js';
import { PATHS, axe, complaints, confirm, inBrowser, link, open, review, skep, visit } from './browser.js';

/** @import {BrowserContext, Page} from 'playwright-core' */

const MARKUP = '<img src=x onerror=alert(1)>"\'&amp;\u202e';

/**
 * Presses an action, and confirms it when its command is shown.
 * @param {Page} page
 * @param {string} name
 * @param {string} command
 * @param {Record<string, string>} [values]
 */
async function act(page, name, command, values = {}) {
  const dialog = await review(page, name, values);
  await dialog.getByText(command, { exact: true }).waitFor();
  await confirm(dialog);
}

/** @param {Page} page */
async function serviceLife(page) {
  await visit(page, '/services');
  await act(page, 'Create service', 'skep service create --detach --name=web --replicas=3 nginx:1.27', {
    Name: 'web',
    Image: 'nginx:1.27',
    Replicas: '3',
  });
  await page.getByRole('link', { name: 'web', exact: true }).click();
  const state = page.locator('.heading .status');
  await state.filter({ hasText: 'running, 3/3' }).waitFor();
  await act(page, 'Scale', 'skep service scale --detach web=5', { Replicas: '5' });
  await state.filter({ hasText: 'running, 5/5' }).waitFor();
  // Another client's change comes by itself.
  skep('service', 'scale', '--detach', 'web=4');
  await state.filter({ hasText: 'running, 4/4' }).waitFor();

  // An unchanged image is not sent, since the field lacks its digest.
  await act(page, 'Update', 'skep service update --detach web');
  await act(page, 'Update', 'skep service update --detach --image=sim:fail web', { Image: 'sim:fail' });
  await page.locator('.heading .status.bad').waitFor();
  await page.getByRole('heading', { name: 'Why' }).waitFor();
  await page.locator('.versions').getByText('sim:fail').waitFor();
  await page.locator('.difference').getByText('nginx:1.27').waitFor();
  await act(page, 'Roll back', 'skep service rollback --detach web');
  await state.filter({ hasText: '4/4' }).waitFor();
  await page.locator('.facts').getByText('nginx:1.27').waitFor();
}

/** Text of users stays text. @param {Page} page */
async function markup(page) {
  skep('network', 'create', 'back-end');
  const id = skep(
    'service',
    'create',
    '--quiet',
    '--name',
    'marked',
    '--label',
    `note=${MARKUP}`,
    '--constraint',
    'node.labels.x==1',
    '--network',
    'back-end',
    '--detach',
    'nginx:1.27',
  );
  skep('node', 'update', '--label-add', `note=${MARKUP}`, 'worker-1');
  await visit(page, `/services/${id}`);
  await page.locator('.labels').getByText(MARKUP).waitFor();
  // It waits for a node that does not exist, and the page says why.
  await page.locator('.filter-name').getByText('constraints').waitFor();
  await visit(page, '/nodes?q=onerror');
  await page.getByRole('link', { name: 'worker-1' }).click();
  await page.locator('.labels').getByText(MARKUP).waitFor();
}

/** A deployment that waits for a node shows why, and can be cancelled. @param {Page} page */
async function deployment(page) {
  const input = `services:
  db: {image: 'db:1', deploy: {placement: {constraints: [node.labels.disk==ssd]}}}
  api: {image: 'api:1', depends_on: [db]}`;
  execFileSync('skep', ['stack', 'deploy', '--detach', '-c', '-', 'waiting'], { input });
  await visit(page, '/stacks/waiting');
  for (const text of ['0 of 2 services converged', 'waits for waiting_db'])
    await page.getByText(text).first().waitFor();
  await page.getByRole('button', { name: 'Cancel deployment' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Cancel deployment' }).click();
  const problem = page.locator('.problems li', { hasText: 'waiting: the last deployment was cancelled' });
  const details = problem.locator('details').getByText(/^Deployment 1 .*it was cancelled/);
  await details.waitFor({ state: 'attached' });
  assert.ok(await details.isHidden());
  await problem.getByText('Details').click();
  await details.waitFor();
  skep('stack', 'rm', 'waiting');
}

/** @param {Page} page */
async function editors(page) {
  for (const kind of ['secret', 'config']) {
    await visit(page, `/${kind}s`);
    await page.getByRole('button', { name: `Create ${kind}` }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByLabel('Name').fill('key');
    const buffer = Buffer.from('\ufefffirst é', 'utf16le');
    await dialog.getByLabel('Upload').setInputFiles({ name: 'key.txt', mimeType: 'text/plain', buffer });
    await confirm(dialog);
    skep('service', 'update', '--detach', `--${kind}-add=source=key,target=/${kind}`, 'marked');
    await confirm(await review(page, /^Edit/, { Content: 'second' }));
    const { ContainerSpec: container } = JSON.parse(skep('service', 'inspect', '--format=json', 'marked')).Spec
      .TaskTemplate;
    assert.match(
      JSON.stringify(container[kind === 'secret' ? 'Secrets' : 'Configs']),
      new RegExp(`"/${kind}".*"key-v2"`),
    );
  }
  assert.match(skep('config', 'inspect', '--pretty', 'key', 'key-v2'), /first é[^]*second/);
  await visit(page, '/services/marked');
  await confirm(await review(page, /^Edit limits/, { 'CPU limit': '0.25', 'Memory limit': '64M' }));
  await page.getByText('0.25 CPU, 64 MiB').waitFor();
  await visit(page, '/nodes/worker-3');
  await confirm(await review(page, 'Edit labels', { Labels: 'zone=a,b' }));
  await page.locator('.labels').getByText('zone=a,b').waitFor();
}

/** @param {Page} page */
async function users(page) {
  await visit(page, '/users');
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'Create user' }).click();
  await dialog.getByLabel('Name').fill('ci');
  await confirm(dialog);
  await page.getByRole('button', { name: 'Grant role' }).click();
  await confirm(dialog);
  await page.getByRole('button', { name: 'Create token' }).click();
  await dialog.getByRole('button', { name: 'Create token' }).click();
  await dialog.getByText('SKEPTKN-1-').waitFor();
  await dialog.getByRole('button', { name: 'Close' }).click();
  for (const name of ['Revoke the role viewer', 'Revoke token']) {
    await page.getByRole('button', { name }).click();
    await confirm(dialog);
  }
  const user = JSON.parse(skep('user', 'inspect', '--format=json', 'ci'));
  assert.deepEqual([user.Grants, user.Credentials], [[], []]);
}

/** Nobody is kept out by how a page is made. @param {BrowserContext} context @param {'light' | 'dark'} colorScheme */
async function accessibility(context, colorScheme) {
  // Only the colours are different in the dark.
  const checks = colorScheme === 'dark' ? { runOnly: ['color-contrast', 'link-in-text-block'] } : {};
  const page = await open(context);
  await page.emulateMedia({ colorScheme });
  const service = skep('service', 'inspect', '--format', '{{.ID}}', 'marked');
  for (const path of [...PATHS, '/stacks/shop', `/services/${service}`, `/logs?service=${service}`]) {
    await visit(page, path);
    await page.addScriptTag({ path: axe });
    /** @type {{violations: {id: string, help: string, nodes: {html: string, failureSummary: string}[]}[]}} */
    const { violations } = await page.evaluate(`axe.run(${JSON.stringify(checks)})`);
    const found = violations.map(
      ({ id, help, nodes }) =>
        `${id}: ${help}\n  ${nodes
          .slice(0, 3)
          .map((node) => `${node.html}\n    ${node.failureSummary}`)
          .join('\n  ')}`,
    );
    assert.deepEqual(found, [], `${path}, ${colorScheme}`);
  }
  await page.close();
}

/** Every kind of link leads to a page. @param {Page} page */
async function links(page) {
  const id = skep('service', 'inspect', '--format', '{{.ID}}', 'marked');
  /** One address for each page, with and without an object. @type {Map<string, string>} */
  const found = new Map();
  for (const path of [...PATHS, `/services/${id}`]) {
    await visit(page, path);
    for (const anchor of await page.locator('a[href^="/"]').all()) {
      const to = new URL(/** @type {string} */ (await anchor.getAttribute('href')), link);
      const [name, object] = to.pathname.slice(1).split('/');
      found.set(`${name} ${Boolean(object)}`, to.href);
    }
  }
  assert.ok(found.has('nodes true'));
  for (const to of found.values()) {
    await page.goto(to);
    await page.locator('main h1').waitFor();
  }
  await visit(page, `/services/${id}`);
  await page.getByRole('link', { name: 'back-end' }).click();
  await page.getByRole('rowheader', { name: 'back-end' }).waitFor();
}

/** Keys lead everywhere. @param {Page} page */
async function keyboard(page) {
  await visit(page, '/');
  await page.keyboard.press('g');
  await page.keyboard.press('n');
  await page.waitForURL('**/nodes');
  await page.keyboard.press('/');
  await page.keyboard.type('worker-2');
  await page.waitForURL('**/nodes?q=worker-2');
  await page.keyboard.press('Control+k');
  await page.locator('dialog.palette input:focus').waitFor();
  await page.keyboard.type('drain worker-2');
  await page.keyboard.press('Enter');
  const dialog = page.getByRole('dialog', { name: 'Drain worker-2' });
  await dialog.getByText('skep node drain --detach worker-2', { exact: true }).waitFor();
  await page.keyboard.press('Escape');
  await dialog.waitFor({ state: 'detached' });
}

/** A time that is dragged over stays in the address, also for the events. @param {Page} page */
async function timeRange(page) {
  await visit(page, '/');
  const plot = page.locator('.plot svg').first();
  await page.locator('.plot .value-axis').first().getByText('0', { exact: true }).waitFor();
  assert.equal(await page.locator('.plot .time-axis').first().locator('span').count(), 3);
  await plot.scrollIntoViewIfNeeded();
  await plot.dragTo(plot, { sourcePosition: { x: 10, y: 20 }, targetPosition: { x: 200, y: 20 } });
  await page.waitForURL(/range=\d{4}-.+Z%2F\d{4}-.+Z$/);
  const shown = page.getByRole('navigation', { name: 'Time range' }).locator('[aria-current]');
  const times = await shown.filter({ hasText: ' to ' }).innerText();
  await page.getByRole('link', { name: 'Events in this period' }).click();
  await page.waitForURL('**/events?range=*');
  await page.reload();
  assert.equal(await shown.innerText(), times);
  await visit(page, '/events?q=back-end&range=45m');
  await page.getByText('back-end').waitFor();
  await visit(page, '/events?q=back-end&range=2020-01-01/2020-01-02');
  await page.getByText('No events in this period.').waitFor();
}

/** The workers' usage is plotted. Known samples then check the axes. @param {Page} page */
async function usage(page) {
  const id = skep('service', 'inspect', '--format={{.ID}}', 'web').trim();
  await visit(page, `/services/${id}`);
  await page.locator('.usage-plots').waitFor();
  const point = (/** @type {number} */ age) => ({
    Time: new Date(Date.now() - age * 10_000).toISOString(),
    NanoCPUs: 3e8 + 1e7 * (age % 7),
    MemoryBytes: 200 * 2 ** 20,
    ReceiveBytesPerSecond: 1e4 * (age % 5),
    SendBytesPerSecond: 5e4,
    ReadBytesPerSecond: 0,
    WriteBytesPerSecond: 0,
  });
  const out = Array.from({ length: 60 }, (_, age) => JSON.stringify(point(age))).join('\n');
  await page.route('**/api/run', (route) =>
    route.request().postData()?.includes('--history')
      ? route.fulfill({ json: { code: 0, out, err: '' } })
      : route.fallback(),
  );
  await page.reload();
  const axis = (/** @type {string} */ name) => page.locator('.plot', { hasText: name }).locator('.value-axis');
  await axis('CPUs').getByText('0.40').waitFor();
  await axis('Memory').getByText('256 MiB').waitFor();
  await page.unroute('**/api/run');
}

/** A page whose scripts do not arrive says what to do. @param {Page} page */
async function failedLoad(page) {
  await page.route('**/web/live.js', (route) => route.abort(), { times: 1 });
  await page.reload();
  await page.getByText('reload the page').waitFor();
  await visit(page, '/');
  assert.equal(await page.getByText('reload the page').count(), 0);
}

/** New tasks would move the button from under the pointer. @param {Page} page */
async function clickDuringChange(page) {
  const id = skep('service', 'create', '--detach', '--no-resolve-image', '--name=moving', 'app');
  await visit(page, '/services/moving');
  await page.locator('.heading .status', { hasText: '1/1' }).waitFor();
  await page.getByRole('button', { name: /^Edit variables/ }).hover();
  await page.mouse.down();
  skep('service', 'scale', '--detach', 'moving=4');
  await page.evaluate(async (service) => {
    const { tasksOfService } = await import('/web/swarm.js');
    const { drawNow, redraw } = await import('/web/frame.js');
    while (tasksOfService(service).length < 4) await new Promise(requestAnimationFrame);
    redraw();
    drawNow();
  }, id);
  await page.mouse.up();
  await page.getByRole('dialog').getByRole('button', { name: 'Cancel' }).click();
  await page.locator('.heading .status', { hasText: '4/4' }).waitFor();
  await visit(page, '/services');
  skep('service', 'rm', 'moving');
}

await inBrowser(async (page, browser) => {
  await serviceLife(page);
  await clickDuringChange(page);
  await usage(page);
  await markup(page);
  await links(page);
  await keyboard(page);
  await timeRange(page);
  await deployment(page);
  await applicationLife(page);
  await editors(page);
  await users(page);
  assert.deepEqual(complaints, []);
  await failedLoad(page);
  // The check runs as a script in the page, which the policy forbids.
  const checked = await browser.newContext({ bypassCSP: true, storageState: await page.context().storageState() });
  await accessibility(checked, 'light');
  await accessibility(checked, 'dark');
});
