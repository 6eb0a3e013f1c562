// Writes the pictures of the manual, from a swarm of `skepd dev --demo`.

import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';

import { complaints, inBrowser, visit } from './browser.js';

/** The plots need some points, and the failing service three failures. */
const WARM_UP = 90_000;
const DRAWING = 2_000;
const PAGES = { overview: '/', topology: '/topology' };

await inBrowser(async (page) => {
  await page.setViewportSize({ width: 1280, height: 640 });
  await page.waitForTimeout(WARM_UP);
  for (const [name, path] of Object.entries(PAGES)) {
    await visit(page, path);
    await page.waitForTimeout(DRAWING);
    const file = new URL(`../../../docs/images/dashboard-${name}.png`, import.meta.url);
    await page.screenshot({ path: fileURLToPath(file) });
  }
  assert.deepEqual(complaints, []);
});
