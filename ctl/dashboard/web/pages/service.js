// One service: how its tasks are, why some do not run, its update, and what the update changed.

/** @import {Service} from '../types.js' */
/** @import {Health} from '../health.js' */

import { serviceActions, serviceCalled } from '../actions.js';
import { ask } from '../command.js';
import { actionButton } from '../dialog.js';
import { differences } from '../difference.js';
import { h } from '../dom.js';
import { isCurrent, isScheduled, replicas, serviceHealth } from '../health.js';
import { facts, heading, labelList, linkTo, nothing, section, shares, status, when } from '../parts.js';
import { path } from '../route.js';
import { may } from '../session.js';
import { swarm, tasksOfService } from '../swarm.js';
import { count, table } from '../table.js';
import { FAILED, REJECTED, RUNNING, bytes, capitalized, cpus } from '../words.js';
import { explanation } from './explanation.js';
import { revisions, runs } from './history.js';
import { portText } from './services.js';
import { TASK_COLUMNS, inOrder } from './tasks.js';
import { usagePlots } from './usage.js';

/** Old and new versions side by side, until the update is over. @param {Service} service @param {Health} health */
function versions(service, health) {
  const update = service.update;
  if (!update?.phase) return null;
  const found = new Map([[service.version, { image: service.image, running: 0, starting: 0, failed: 0 }]]);
  for (const task of tasksOfService(service.id)) {
    const isNow = isCurrent(task);
    const hasFailed = task.state === FAILED || task.state === REJECTED;
    if (!isNow && !(hasFailed && task.version === service.version)) continue;
    const one = found.get(task.version) ?? { image: task.image, running: 0, starting: 0, failed: 0 };
    if (hasFailed) one.failed += 1;
    else if (task.state === RUNNING) one.running += 1;
    else one.starting += 1;
    found.set(task.version, one);
  }
  const rows = [...found].sort(([a], [b]) => a - b);
  const counts = (/** @type {[number, string][]} */ pairs) =>
    pairs
      .filter(([value], index) => value || !index)
      .map(([value, word]) => `${value} ${word}`)
      .join(', ');
  return section(
    'Update',
    ['began ', when(update.started)],
    update.message && h('p.lead', null, capitalized(update.message)),
    h(
      'ol.versions',
      null,
      rows.map(([version, { image, running, starting, failed }]) =>
        h(
          'li',
          { key: version },
          h('b', null, version === service.version ? 'New' : 'Old'),
          h('bdi', null, image),
          shares([{ level: version === service.version ? 'ok' : 'plain', count: running }], Math.max(1, health.wanted)),
          h(
            'span',
            null,
            counts([
              [running, 'running'],
              [starting, 'starting'],
              [failed, 'failed'],
            ]),
          ),
        ),
      ),
    ),
  );
}

/** @param {Service} service */
function changes(service) {
  if (!service.has_previous) return null;
  const { value, error } = ask(['service', 'inspect', '--format=json', service.id], service.version);
  const found = value ? differences(value.PreviousSpec, value.Spec) : [];
  return section(
    'Changed by the last update',
    null,
    error && h('p.failure', null, error),
    value && !found.length && nothing('Nothing: its tasks were replaced without changes.'),
    found.length > 0 &&
      h(
        'table.difference',
        { 'aria-label': 'Differences' },
        h(
          'thead',
          null,
          h(
            'tr',
            null,
            ['Setting', 'Before', 'Now'].map((name) => h('th', { scope: 'col' }, name)),
          ),
        ),
        h(
          'tbody',
          null,
          found.map(({ name, before, after }) =>
            h(
              'tr',
              { key: name },
              h('th', { scope: 'row' }, name),
              h('td', null, before === undefined ? '–' : h('del', null, before)),
              h('td', null, after === undefined ? '–' : h('ins', null, after)),
            ),
          ),
        ),
      ),
  );
}

/** @param {string} id */
export function servicePage(id) {
  const service = swarm.tables.service.get(id);
  if (!service)
    return nothing('This service does not exist (any more). ', h('a', { href: path('services') }, 'All services'));
  const health = serviceHealth(service);
  const tasks = inOrder(tasksOfService(id));
  const named = (/** @type {'secret' | 'config'} */ kind) =>
    service[/** @type {'secrets'} */ (`${kind}s`)].map((one) => swarm.tables[kind].get(one)?.name ?? one).join(', ');
  return [
    heading(
      service.name,
      status(health.level, `${health.text}, ${replicas(service)}`),
      may('logs', service.stack) && h('a.button', { href: path('logs', '', { service: id }) }, 'Logs'),
      ...serviceActions(service).map((action) => actionButton(action)),
    ),
    versions(service, health),
    (health.level === 'bad' ||
      isScheduled(service) ||
      Object.keys(service.labels).some((key) => key.startsWith('skep.'))) &&
      explanation(
        serviceCalled(service),
        `${service.updated} ${health.current.length} ${health.running} ${health.why}`,
      ),
    facts([
      ['Image', service.image],
      ['Mode', service.mode],
      ['Ports', portText(service)],
      [
        'Networks',
        service.networks.length
          ? h(
              'span',
              null,
              service.networks.map((network, index) => [index ? ', ' : '', linkTo('network', network)]),
            )
          : '',
      ],
      ['Secrets', named('secret')],
      ['Configs', named('config')],
      ['Constraints', service.constraints.join(', ')],
      [
        'Reserved by each task',
        [service.cpu ? `${cpus(service.cpu)} CPU` : '', service.memory ? bytes(service.memory) : '']
          .filter(Boolean)
          .join(', '),
      ],
      ['Stack', service.stack && h('a', { href: path('stacks', service.stack) }, service.stack)],
      ['Created', when(service.created)],
      ['ID', h('code', null, id)],
      ['Labels', labelList(service.labels)],
    ]),
    usagePlots(id),
    changes(service),
    runs(service),
    revisions(service),
    section(
      'Tasks',
      count(health.current.length, tasks.length, 'tasks'),
      table('Tasks', TASK_COLUMNS, tasks, 'It has no tasks.'),
    ),
  ];
}
