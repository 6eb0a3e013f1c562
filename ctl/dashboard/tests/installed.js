// Looks after an application in the dashboard of an installed package, without any command line.
// TOKEN is that of a deployer of the stack `blog`, and the swarm has a repository for backups.

import assert from 'node:assert/strict';

import { complaints, confirm, inBrowser, link, open, review, visit } from './browser.js';

/** @import {Page} from 'playwright-core' */

const FILE = `services:
  web:
    image: 127.0.0.1:1/test
    command: [sh, -c, 'echo row > /data/row; test $$MODE = right && exec sleep 9999; echo bad MODE; exit 3']
    environment: [MODE=right]
    stop_signal: KILL
    volumes: [data:/data]
    deploy: {labels: [skep.volume-backup=files]}
volumes: {data: {}}
`;

/** @param {Page} page @param {number} number @param {string} state */
const deployment = (page, number, state) => page.getByRole('row', { name: new RegExp(`^${number} .* ${state} ci`) });

/** @param {Page} page */
async function deployBreakAndRollBack(page) {
  await confirm(await review(page, 'Deploy', { 'Compose file': FILE }));
  await deployment(page, 1, 'complete').waitFor();
  await confirm(await review(page, /^Add host name/, { 'Host name': 'blog.example.org' }));
  await page.getByRole('table', { name: 'Sites' }).getByRole('link', { name: 'blog.example.org' }).waitFor();

  // The history has the added name as deployment 2.
  await confirm(await review(page, 'Edit', { 'compose.yaml': FILE.replace('MODE=right', 'MODE=wrong') }));
  await page.locator('.problems li', { hasText: 'Deployment 3 of stack blog has not succeeded' }).waitFor();
  await page.getByRole('log').getByText('bad MODE').first().waitFor();
  await confirm(await review(page, 'Roll back'));
  await deployment(page, 4, 'complete').waitFor();
}

/** @param {Page} page */
async function backUpAndRestore(page) {
  await visit(page, '/stacks/blog');
  await page.getByRole('button', { name: /^Back up now/ }).click();
  await confirm(page.getByRole('dialog'));
  await confirm(await review(page, /^Restore/));
}

/** The text of the list, once it has the backup of `blog`. @param {Page} page */
async function storedBackups(page) {
  await visit(page, '/backups');
  const table = page.getByRole('table', { name: 'Stored backups' });
  await table.getByText('blog_data').first().waitFor();
  return table.innerText();
}

await inBrowser(async (administrator, browser) => {
  const deployer = await open(await browser.newContext());
  await deployer.goto(new URL('/stacks', link).href);
  await deployer.getByLabel('Token').fill(process.env.TOKEN ?? '');
  await deployer.keyboard.press('Enter');
  await deployBreakAndRollBack(deployer);
  await backUpAndRestore(deployer);
  // The repository also has the backups of the stack `shop`.
  assert.doesNotMatch(await storedBackups(deployer), /shop_data|swarm state/);
  assert.match(await storedBackups(administrator), /shop_data/);
  assert.deepEqual(complaints, []);
});
