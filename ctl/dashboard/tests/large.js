// Every page of a swarm with 1,000 workers and four services, one of which then doubles. Prints how quick the pages are.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

import { PATHS, complaints, inBrowser, skep, visit } from './browser.js';

/** @import {Page} from 'playwright-core' */

/** A page has only the rows that can be seen. */
const ELEMENTS_MAX = 5_000;
const ROUNDS = 3;
const REPLICAS = Number(process.env.SKEP_TEST_REPLICAS ?? 500);

/** @param {number} count */
const tasks = (count) => `${count.toLocaleString('en')} tasks`;

/** @param {string} name @param {(round: number) => Promise<number>} measure */
async function report(name, measure) {
  const values = [];
  for (let round = 1; round <= ROUNDS; round += 1) values.push(Math.round(await measure(round)));
  console.log(`${name}: ${values.sort((a, b) => a - b).join(', ')}`);
}

/** When the page has this text. @param {Page} page @param {string} text */
async function shownAt(page, text) {
  const at = await page.waitForFunction((wanted) => document.body.textContent?.includes(wanted) && Date.now(), text);
  return Number(await at.jsonValue());
}

/** Frames a second from the start of a scale-out until all its tasks run. @param {Page} page */
async function frameRate(page) {
  const counter = await page.evaluateHandle(() => {
    const counted = { frames: 0, start: performance.now() };
    const count = () => {
      counted.frames += 1;
      requestAnimationFrame(count);
    };
    requestAnimationFrame(count);
    return counted;
  });
  skep('service', 'scale', '--detach', `web-0=${2 * REPLICAS}`);
  await page.evaluate(`(async () => {
    const { swarm } = await import('/web/swarm.js');
    const { RUNNING } = await import('/web/words.js');
    const running = () => [...swarm.tables.task.values()].filter((task) => task.state === RUNNING).length;
    globalThis.running = running;
  })()`);
  await page.waitForFunction((all) => Reflect.get(globalThis, 'running')() === all, 5 * REPLICAS, { polling: 100 });
  return counter.evaluate(({ frames, start }) => (1000 * frames) / (performance.now() - start));
}

// The heartbeats of 1,000 workers alone can use up a debug build's share of a busy machine. A measurement
// keeps the default.
if (!process.env.SKEP_TEST_REPLICAS) skep('swarm', 'update', '--dispatcher-heartbeat=2m');

for (let index = 0; index < 4; index += 1) {
  skep(
    'service',
    'create',
    '--detach',
    `--name=web-${index}`,
    `--replicas=${REPLICAS}`,
    '--label=com.docker.stack.namespace=shop',
    'nginx:1.27',
  );
}

await inBrowser(async (page) => {
  await visit(page, '/services');
  await page.getByText(`${REPLICAS}/${REPLICAS}`).nth(3).waitFor();
  const service = skep('service', 'inspect', '--format', '{{.ID}}', 'web-0');
  const node = skep('node', 'inspect', '--format', '{{.ID}}', 'worker-1000');
  for (const path of [...PATHS, '/stacks/shop', `/services/${service}`, `/nodes/${node}`]) {
    await visit(page, path);
    const elements = await page.locator('*').count();
    assert.ok(elements < ELEMENTS_MAX, `${path} has ${elements} elements`);
  }
  await report("another client's change, ms from the start of its command", async (round) => {
    const start = Date.now();
    const update = promisify(execFile)('skep', ['node', 'update', `--label-add=note=round-${round}`, node]);
    const [at] = await Promise.all([shownAt(page, `round-${round}`), update]);
    return at - start;
  });
  await report('first view, ms', async () => {
    const start = Date.now();
    await visit(page, '/topology');
    return (await shownAt(page, tasks(4 * REPLICAS))) - start;
  });
  console.log(`frames a second: ${Math.round(await frameRate(page))}`);
  await shownAt(page, tasks(5 * REPLICAS));
  assert.deepEqual(complaints, []);
});
