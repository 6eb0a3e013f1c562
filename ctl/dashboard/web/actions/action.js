// What all actions share. An action is a command of `skep`. One that the session may not use is not offered, and one
// that the managers would refuse now has an obstacle.

/** @import {Named} from '../types.js' */

import { access, may } from '../session.js';

/**
 * A value that a person enters. `type` is that of an input, or `select`, `lines`, `document` for lines that can be
 * loaded from a file, or `files`. A checkbox that is not set has an empty value. Fields with a `group` are folded away.
 * `texts` are shown for the `options`. Narrow fields stand side by side. Where a message names the command's `flag`, the
 * window shows the field's label.
 * @typedef {{name: string, label: string, type: string, value: string, optional?: boolean, hint?: string,
 *   options?: string[], texts?: string[], group?: string, rows?: number, isNarrow?: boolean, flag?: string}} Field
 * @typedef {Record<string, string>} Values
 *
 * `destroys` says what is lost, and `note` what happens otherwise. `prepare` reads what the window needs and returns the
 * action that it shows; it may throw. `files` are sent with the command. `changes` is shown above the dry run. After a
 * success, `next` is the page. `warns` is asked at each drawing, and stands beside the buttons.
 * `obstacle` says why it cannot be used now. `submit` names the button that runs it, if `name` does not fit.
 * `omits` matches the lines of the command's messages that the window says in its own words.
 * @typedef {Record<string, Uint8Array>} Uploads
 * @typedef {{name: string, title: string, fields?: Field[], words: (values: Values, uploads?: Uploads) => string[],
 *   destroys?: string, note?: string, prepare?: () => Promise<Action>,
 *   files?: (values: Values, uploads: Uploads) => Record<string, string | Uint8Array>,
 *   changes?: (values: Values) => import('../dom.js').Child, isWide?: boolean, showsOutput?: boolean,
 *   warns?: (values: Values) => string, omits?: RegExp, obstacle?: string, submit?: string,
 *   next?: (values: Values) => string}} Action
 */

/**
 * Whether this session may make changes that need this permission.
 * @param {string} permission
 * @param {string} [stack]
 */
export const mayChange = (permission, stack) => may(permission, stack) && !access.readOnly;

/** Only administrators change what is in no stack. @param {Named} object */
export const mayDeploy = (object) => may(object.stack ? 'deploy' : 'administer', object.stack);

/** Operators are not offered what needs a deployer. @param {Action[]} actions @param {boolean} isDeployer */
export const offered = (actions, isDeployer) =>
  actions.filter(
    (action) => isDeployer || !['Edit', 'Update', 'Make sticky', 'Release', 'Remove'].includes(action.name),
  );

/**
 * How a command names an object: by its name if that is unmistakable, else by its ID.
 * @param {Iterable<Named>} all
 * @param {Named} object
 */
export function called(all, object) {
  let same = 0;
  for (const other of all) if (other.name === object.name || other.id.startsWith(object.name)) same += 1;
  return same === 1 && /^[A-Za-z0-9_][A-Za-z0-9_.-]*$/.test(object.name) ? object.name : object.id;
}

/** The option, unless its value is empty. @param {string} name @param {string} value */
export const option = (name, value) => (value ? [`--${name}=${value}`] : []);

/** The flag, if its checkbox is set. @param {string} name @param {string} value */
export const flag = (name, value) => (value ? [`--${name}`] : []);

/**
 * A list of `NAME=VALUE` as lines. Other entries cannot be edited as a line; they are left out, and stay as they are.
 * @param {string[]} pairs
 */
export const editable = (pairs) => pairs.filter((pair) => /^[^=\s]+=.*$/.test(pair)).join('\n');

/**
 * The options that turn one text of `NAME=VALUE` lines into another.
 * @param {'env' | 'label'} kind
 * @param {string} before
 * @param {string} after
 */
export function pairChanges(kind, before, after) {
  const [old, wanted] = [before, after].map((text) =>
    text
      .split('\n')
      .map((line) => line.trimStart())
      .filter((line) => line && !line.startsWith('#')),
  );
  const nameOf = (/** @type {string} */ pair) => pair.split('=')[0];
  const kept = new Set(wanted.map(nameOf));
  return [
    ...old
      .map(nameOf)
      .filter((name) => !kept.has(name))
      .map((name) => `--${kind}-rm=${name}`),
    ...wanted.filter((pair) => !old.includes(pair)).map((pair) => `--${kind}-add=${pair}`),
  ];
}

/** The stacks in which this session may deploy; an empty name stands for all. */
const deployedStacks = () =>
  access.permissions.filter(([permission]) => permission === 'deploy').map(([, stack]) => stack);

export const deploysSomewhere = () => deployedStacks().some((stack) => mayChange('deploy', stack));

/** Whether a volume is named after a stack that this session may deploy now. @param {string} volume */
export const deploysVolume = (volume) =>
  deployedStacks().some((stack) => (!stack || volume.startsWith(`${stack}_`)) && mayChange('deploy', stack));

/** The name of a stack in which this session may deploy. @returns {Field} */
export function stackField() {
  const options = [...new Set(deployedStacks())];
  const choice = may('deploy') ? { type: 'text', value: '' } : { type: 'select', value: options[0], options };
  return { name: 'stack', label: 'Stack', ...choice };
}
