// Writes the pictures of the manual, from a swarm of `skepd dev --demo`.

import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';

import { complaints, inBrowser, review, skep, visit } from './browser.js';

/** The plots need some points, and the failing service three failures. */
const WARM_UP = 90_000;
const DRAWING = 2_000;
const PAGES = { overview: '/', topology: '/topology', stack: '/stacks/shop' };

await inBrowser(async (page) => {
  const save = async (/** @type {string} */ name) => {
    await page.waitForTimeout(DRAWING);
    const file = new URL(`../../../docs/images/dashboard-${name}.png`, import.meta.url);
    await page.screenshot({ path: fileURLToPath(file) });
  };
  await page.setViewportSize({ width: 1280, height: 760 });
  await page.waitForTimeout(WARM_UP);
  for (const [name, path] of Object.entries(PAGES)) {
    await visit(page, path);
    await save(name);
  }
  const file = skep('stack', 'files', 'shop', 'compose.yaml');
  await review(page, 'Edit', { compose: file.replace('1.27', '1.28').replace('replicas: 2', 'replicas: 3') });
  await save('edit');
  assert.deepEqual(complaints, []);
});
