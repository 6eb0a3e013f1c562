// The window of a stack's rollback. It says which deployment the stack returns to, and what that means.

/** @import {Action} from './action.js' */

import { run } from '../command.js';
import { causeOf } from '../failures.js';
import { hasFailed } from '../preview.js';
import { deploymentsOf } from '../stacks.js';
import { ago } from '../words.js';

/** The line of the dry run that names the deployment and its images. The leader chooses that deployment. */
const SUMMARY = /^This returns to deployment (\d+).*/m;

/** Where the deployment comes from. @param {string} stack @param {number} number */
function origin(stack, number) {
  const all = deploymentsOf(stack);
  const target = all.find((deployment) => deployment.number === number);
  if (!target) return '';
  const made = `It was made ${ago(target.submitted)}${target.author && ` by ${target.author}`}.`;
  if (target !== all.at(-1)) return made;
  return (
    `${made} It is the latest deployment, so this only undoes what was changed after it, such as a new host name. ` +
    'For an older version, use "Roll back to it" in the table Deployments.'
  );
}

/** @param {string} stack @param {number} [wanted] without it, the default of the command @returns {Promise<Action>} */
export async function openRollback(stack, wanted) {
  const to = (/** @type {number | undefined} */ number) => (number ? [`--to=${number}`] : []);
  const printed = await run(['stack', 'rollback', '--dry-run', ...to(wanted), stack]);
  if (hasFailed(printed)) throw new Error(printed.err);
  const [summary, found] = SUMMARY.exec(printed.err) ?? [];
  const number = wanted ?? Number(found);
  const error = deploymentsOf(stack).find((deployment) => deployment.number === wanted)?.error;
  return {
    name: 'Roll back',
    title: `Roll stack ${stack} back${number ? ` to deployment ${number}` : ''}`,
    note: [summary, origin(stack, number), 'The data in volumes stays as it is.'].filter(Boolean).join(' '),
    warns: () => (error ? `Deployment ${number} is not known to work: ${causeOf(error)}` : ''),
    omits: SUMMARY,
    words: () => ['stack', 'rollback', '--detach', ...to(number), stack],
  };
}
