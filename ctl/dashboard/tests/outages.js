// The page while parts of the swarm, or the way to it, are gone. The dashboard runs on one of three managers.

import assert from 'node:assert/strict';

import { cause, inBrowser, skep, visit } from './browser.js';

const HOUR = 3_600_000;
const OWN = 'manager-1';

/** @param {string} name */
const create = (name) => skep('network', 'create', name);

await inBrowser(async (page) => {
  const banner = page.getByRole('alert');
  const row = (/** @type {string} */ name) => page.getByRole('rowheader', { name });
  await page.clock.install();
  skep('raft', 'transfer', 'manager-3');
  create('before');
  await visit(page, '/networks');
  await row('before').waitFor();

  // A laptop that wakes has a clock that has jumped, and a connection on which nothing comes.
  await cause('freeze the dashboard');
  create('during-sleep');
  skep('network', 'rm', 'before');
  await page.clock.fastForward(HOUR);
  await banner.getByText('Last updated 1 h ago').waitFor();
  assert.equal(await row('before').count(), 1);
  await cause('thaw the dashboard');
  await row('during-sleep').waitFor();
  await row('before').waitFor({ state: 'detached' });
  await banner.waitFor({ state: 'detached' });

  await cause(`kill ${OWN}`);
  await banner.getByText('The daemon is not responding').waitFor();
  await cause(`restart ${OWN}`);
  await banner.waitFor({ state: 'detached' });
  create('after-restart');
  await row('after-restart').waitFor();

  await visit(page, '/managers');
  await page.getByText('can lose 1').waitFor();
  const killed = 'manager-2';
  skep('raft', 'transfer', killed);
  await cause(`kill ${killed}`);
  await page.getByText('can lose none').waitFor();
  await page.getByRole('row', { name: killed }).locator('.status.bad').waitFor();
  await page.getByRole('link', { name: 'Networks' }).click();
  create('after-election');
  await row('after-election').waitFor();
});
