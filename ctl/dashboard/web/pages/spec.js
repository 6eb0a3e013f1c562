// The settings of a service, and what its last update changed. The values of variables are hidden until asked for.

/** @import {Service} from '../types.js' */

import { mayDeploy } from '../actions/action.js';
import { settingActions } from '../actions/services.js';
import { ask, shellLine } from '../command.js';
import { actionButton } from '../dialog.js';
import { differences, written } from '../difference.js';
import { h } from '../dom.js';
import { redraw } from '../frame.js';
import { facts, nothing, section } from '../parts.js';
import { plural, resources } from '../words.js';

const HIDDEN = '••••••';
const shown = { service: '', values: false, raw: false };

/** Hides the values again when another page is shown. @param {string} id of the object of that page */
export function leaveSpec(id) {
  if (shown.service !== id) Object.assign(shown, { service: id, values: false, raw: false });
}

/** @param {'values' | 'raw'} what @param {string} name */
function toggle(what, name) {
  const click = () => {
    shown[what] = !shown[what];
    redraw();
  };
  return h('button.small', { key: what, type: 'button', on: { click } }, `${shown[what] ? 'Hide' : 'Show'} ${name}`);
}

/** @param {string} name @param {string[]} heads @param {import('../dom.js').Child[][]} rows */
const plainTable = (name, heads, rows) =>
  h(
    'table.difference',
    { 'aria-label': name },
    h(
      'thead',
      null,
      h(
        'tr',
        null,
        heads.map((head) => h('th', { scope: 'col' }, head)),
      ),
    ),
    h(
      'tbody',
      null,
      rows.map(([first, ...rest]) =>
        h(
          'tr',
          null,
          h('th', { scope: 'row' }, first),
          rest.map((cell) => h('td', null, cell)),
        ),
      ),
    ),
  );

/** @param {Record<string, any>} [fields] */
const listed = (fields = {}) =>
  Object.entries(fields)
    .filter(([, value]) => value && typeof value !== 'object')
    .map(([name, value]) => `${name.replace(/\B[A-Z]/g, ' $&').toLowerCase()} ${written(name, value)}`)
    .join(', ');

/** @param {any} check */
function healthCheck(check) {
  if (!check) return 'that of the image, if any';
  const [kind, ...words] = check.Test ?? [];
  return kind === 'NONE' ? 'off' : [h('code', null, words.join(' ')), ' ', listed(check)];
}

/** @param {any} spec */
function settings({ TaskTemplate: task, UpdateConfig: update }) {
  const container = task.ContainerSpec ?? {};
  const command = (/** @type {string[] | undefined} */ words) =>
    words?.length ? h('code', null, shellLine(words)) : '';
  const { Limits: limits, Reservations: reserved } = task.Resources ?? {};
  return facts([
    ['Entrypoint', command(container.Command)],
    ['Command', command(container.Args)],
    ['User', container.User],
    ['Working folder', container.Dir],
    [
      'Limits',
      [resources(limits?.NanoCPUs, limits?.MemoryBytes), limits?.Pids && plural(limits.Pids, 'process', 'processes')]
        .filter(Boolean)
        .join(', ') || 'none',
    ],
    ['Reserved by each task', resources(reserved?.NanoCPUs, reserved?.MemoryBytes) || 'nothing'],
    ['Health check', healthCheck(container.Healthcheck)],
    ['Restart', listed(task.RestartPolicy)],
    ['Update', listed(update)],
    ['Digest', container.Image?.split('@')[1]],
  ]);
}

/** @param {Service} service @param {string[]} env */
function variables(service, env) {
  if (!mayDeploy(service)) return nothing('Only deployers see variables and commands.');
  const rows = env
    .map((pair) => pair.split('='))
    .map(([name, ...value]) => [name, shown.values ? value.join('=') : HIDDEN]);
  return rows.length ? plainTable('Variables', ['Name', 'Value'], rows) : nothing('None.');
}

/** @param {any[]} all */
const mounts = (all) =>
  all.length > 0 &&
  section(
    'Mounts',
    null,
    plainTable(
      'Mounts',
      ['In the container', 'Source', 'Type'],
      all.map((mount) => [mount.Target, mount.Source, `${mount.Type}${mount.ReadOnly ? ', read-only' : ''}`]),
    ),
  );

/** @param {Service} service @param {any} inspected */
function changes(service, { PreviousSpec: previous, Spec: present }) {
  const rows = differences(previous, present).map(({ name, before, after }) => {
    const isHidden = name.startsWith('Env.') && !shown.values;
    const cell = (/** @type {string} */ tag, /** @type {string | undefined} */ text) =>
      text === undefined ? '–' : h(tag, null, isHidden ? HIDDEN : text);
    return [name, cell('del', before), cell('ins', after)];
  });
  const none = mayDeploy(service)
    ? 'Nothing: its tasks were replaced without changes.'
    : 'Nothing that your role sees.';
  return section(
    'Changed by the last update',
    null,
    rows.length ? plainTable('Differences', ['Setting', 'Before', 'Now'], rows) : nothing(none),
  );
}

/** @param {Service} service */
export function specSections(service) {
  const { value, error, version } = ask(['service', 'inspect', '--format=json', service.id], service.updated);
  if (!value) return error && h('p.failure', null, error);
  const container = value.Spec.TaskTemplate.ContainerSpec ?? {};
  // An editor must not start from older values.
  const actions = version === service.updated ? settingActions(service, value.Spec.TaskTemplate) : {};
  return [
    section(
      'Settings',
      h('span.row-actions', null, actions.limits && actionButton(actions.limits, true), toggle('raw', 'raw spec')),
      settings(value.Spec),
      shown.raw && h('pre.output', { tabindex: '0' }, JSON.stringify(value.Spec, null, 2)),
    ),
    section(
      'Variables',
      h(
        'span.row-actions',
        null,
        actions.variables && actionButton(actions.variables, true),
        mayDeploy(service) && toggle('values', 'values'),
      ),
      variables(service, container.Env ?? []),
    ),
    mounts(container.Mounts ?? []),
    value.PreviousSpec && changes(service, value),
  ];
}
