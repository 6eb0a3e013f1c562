// One service: how its tasks are, why some do not run, its update, and what the update changed.

/** @import {Health, Service} from '../types.js' */

import { serviceActions, serviceCalled } from '../actions/services.js';
import { actionButton } from '../dialog.js';
import { h } from '../dom.js';
import { failuresByService, isCurrent, isScheduled, replicas, serviceHealth } from '../health.js';
import { facts, heading, imageName, labelList, linkTo, nothing, section, shares, status, when } from '../parts.js';
import { problemList, withoutLinksTo } from '../problem-list.js';
import { problemsOf } from '../problems.js';
import { path } from '../route.js';
import { may } from '../session.js';
import { find, swarm, tasksOfService } from '../swarm.js';
import { count, table } from '../table.js';
import { terminalButton } from '../terminal.js';
import { FAILED, REJECTED, RUNNING, capitalized } from '../words.js';
import { explanation } from './explanation.js';
import { revisions, runs } from './history.js';
import { portText } from './services.js';
import { sitesSection } from './sites.js';
import { specSections } from './spec.js';
import { inOrder, taskColumns } from './tasks.js';
import { usagePlots } from './usage.js';

/** A longer list of tasks comes last, so that it does not hide the settings. */
const TASKS_FIRST_MAX = 15;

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
          imageName(image),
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

/** @param {string} given its ID or name */
export function servicePage(given) {
  const service = find(swarm.tables.service, given);
  if (!service)
    return nothing('This service does not exist (any more). ', h('a', { href: path('services') }, 'All services'));
  const { id } = service;
  const health = serviceHealth(service);
  const tasks = inOrder(tasksOfService(id));
  const current = tasks.filter(isCurrent);
  const taskList = section(
    'Tasks',
    count(current.length, tasks.length, 'tasks'),
    table('Tasks', taskColumns(id), tasks, 'It has no tasks.'),
  );
  // An earlier failure of a task does not explain a site that fails while all tasks run.
  const isOnlySite = health.running >= health.wanted && health.sites.some(({ level }) => level === 'bad');
  const failure = !isOnlySite && failuresByService().get(id)?.last;
  const named = (/** @type {'secret' | 'config'} */ kind) =>
    service[/** @type {'secrets'} */ (`${kind}s`)].map((one) => swarm.tables[kind].get(one)?.name ?? one).join(', ');
  return [
    heading(
      service.name,
      status(health.level, `${health.text}, ${replicas(service)}`),
      may('logs', service.stack) && h('a.button', { href: path('logs', '', { service: id }) }, 'Logs'),
      terminalButton(current),
      ...serviceActions(service).map((action) => actionButton(action)),
    ),
    health.level === 'bad' && failure && h('p.lead', null, 'A task failed ', when(failure.at), `: ${failure.error}`),
    problemList(withoutLinksTo(path('services', id), problemsOf([service]))),
    versions(service, health),
    sitesSection([service]),
    (health.level === 'bad' ||
      isScheduled(service) ||
      Object.keys(service.labels).some((key) => key.startsWith('skep.'))) &&
      explanation(
        serviceCalled(service),
        `${service.updated} ${health.text} ${health.running} ${tasks[0]?.id} ${tasks[0]?.message}`,
      ),
    facts([
      ['Image', service.image],
      ['Updates', health.updates ?? ''],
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

      ['Stack', service.stack && h('a', { href: path('stacks', service.stack) }, service.stack)],
      ['Created', when(service.created)],
      ['ID', h('code', null, id)],
      ['Labels', labelList(service.labels)],
    ]),
    tasks.length <= TASKS_FIRST_MAX && taskList,
    h('div.sections', { key: 'spec' }, specSections(service)),
    usagePlots(id),
    runs(service),
    revisions(service),
    tasks.length > TASKS_FIRST_MAX && taskList,
  ];
}
