// A reboot waits for a job on the machine NODE, says so on the node's page, and is cancelled there.

import assert from 'node:assert/strict';

import { complaints, confirm, inBrowser, review, skep, visit } from './browser.js';

await inBrowser(async (page) => {
  await visit(page, `/nodes/${process.env.NODE}`);
  await confirm(await review(page, 'Reboot'));

  const round = page.locator('.problems li', { hasText: 'a round of reboots waits' });
  await round.locator('.cause', { hasText: /task report\.\S+ of a job runs on/ }).waitFor();
  await round.getByRole('button', { name: /^Cancel the reboots/ }).click();
  await confirm(page.getByRole('dialog'));

  await round.waitFor({ state: 'detached' });
  assert.equal(skep('node', 'reboot', '--cancel'), 'No round is in progress');
  assert.deepEqual(complaints, []);
});
