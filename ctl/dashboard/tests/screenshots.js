// Writes the pictures of the manual, from a swarm of `skepd dev --demo`.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { fileURLToPath } from 'node:url';

import { complaints, inBrowser, review, skep, visit } from './browser.js';

/** The plots need some points, and the failing service three failures. */
const WARM_UP = 90_000;
const DRAWING = 2_000;
const PAGES = { overview: '/', topology: '/topology', stack: '/stacks/blog' };
const BLOG = `services:
  web:
    image: ghost:5.1
    depends_on: [db]
    deploy:
      replicas: 2
  db:
    image: mysql:8.4
    volumes: [data:/var/lib/mysql]
    deploy:
      labels:
        skep.sticky: "true"
volumes:
  data:
`;

await inBrowser(async (page) => {
  const save = async (/** @type {string} */ name) => {
    await page.waitForTimeout(DRAWING);
    const file = new URL(`../../../docs/images/dashboard-${name}.png`, import.meta.url);
    await page.screenshot({ path: fileURLToPath(file) });
  };
  await page.setViewportSize({ width: 1280, height: 760 });
  const folder = mkdtempSync(`${tmpdir()}/skep-`);
  for (const text of [BLOG.replace('5.1', '5.0'), BLOG]) {
    writeFileSync(`${folder}/compose.yaml`, text);
    skep('stack', 'deploy', '--detach', '-c', `${folder}/compose.yaml`, 'blog');
  }
  rmSync(folder, { recursive: true });
  await page.waitForTimeout(WARM_UP);
  for (const [name, path] of Object.entries(PAGES)) {
    await visit(page, path);
    await save(name);
  }
  await review(page, 'Edit', { compose: BLOG.replace('5.1', '5.2').replace('replicas: 2', 'replicas: 3') });
  await save('edit');
  assert.deepEqual(complaints, []);
});
