// What is wrong now, and what could be better. The managers decide what is wrong, as for `skep doctor`; only the hints are
// computed here.

/** @import {Tables} from './swarm.js' */

/** @import {Remedy} from './remedies.js' */
/** @import {Finding, FindingObject, Service} from './types.js' */

import { nodeActions } from './actions/nodes.js';
import { siteActions } from './actions/sites.js';
import { causeOf } from './failures.js';
import { takesTasks } from './health.js';
import { remedy, serviceButton } from './remedies.js';
import { path } from './route.js';
import { sitesOf, usedBy } from './stacks.js';
import { computed, grouped, swarm } from './swarm.js';
import { RUNNING, capitalized } from './words.js';

/**
 * `level` is `bad` for a problem, `warn` for a warning, `off` for a check that could not run, and `hint`
 * for what could be better.
 * `cause` is the error in short, `advice` is the remedy as a sentence, and `details` are shown on request.
 * @typedef {{key: string, level: string, title: string, cause?: string, advice: string, details?: string[], href: string,
 *   output?: string, kind?: string, objects?: FindingObject[], remedies?: Remedy[]}} Problem
 * @typedef {(tables: Tables) => Problem[]} Rule
 */

/** More objects than this with the same hint are one line. */
const SINGLE_MAX = 4;

/** The findings whose cause is shown without a click. */
const WITH_CAUSE = ['service-update', 'deployment-failed', 'update-rolled-back', 'task-failed', 'rebooting'];

/** The page for each kind of finding. @type {[RegExp, string][]} */
const PAGES = [
  [/backup/, 'backups'],
  [/^volume/, 'volumes'],
  [/^https/, 'certificates'],
  [/^network/, 'networks'],
  [/^user/, 'users'],
];

/** The object that a finding is about, unless there are several of that kind. @param {Finding} finding */
const subject = ({ objects: [first, second] }) => (first?.kind === second?.kind ? undefined : first);

/** The page that a finding leads to. @param {Finding} finding @param {Tables} tables */
function target(finding, tables) {
  const { kind, objects } = finding;
  const page = PAGES.find(([pattern]) => pattern.test(kind));
  const id = subject(finding)?.id ?? '';
  if (page) return path(page[1]);
  if (objects[0]?.kind === 'stack') return path('stacks', objects[0].name);
  if (tables.service.has(id)) return path('services', id);
  if (tables.node.has(id)) return path('nodes', id);
  if (tables.task.has(id)) return path('tasks', id);
  if (kind.startsWith('node')) return path('nodes', '', { state: 'problems' });
  return path(kind.startsWith('service') || tables.service.has(objects[0]?.id) ? 'services' : 'managers');
}

/** A task that waits for its data has no command, because the choice is the operator's. @param {Service} service */
function stickyRemedies(service) {
  const nodes = [...swarm.tables.node.values()];
  const inactive = nodes.filter((node) => node.state === 'ready' && !takesTasks(node)).slice(0, 2);
  const activations = inactive.flatMap(nodeActions).filter(({ name }) => name === 'Activate');
  return [
    ...activations.map((action) => ({ name: action.title, action: { ...action, name: action.title } })),
    { name: 'Volumes', href: path('volumes') },
    ...(nodes.some(takesTasks) ? serviceButton(service, 'Release') : []),
  ];
}

/** The status 502 usually means a wrong port. @param {Service} service @returns {Remedy[]} */
function portRemedies(service) {
  const site = sitesOf([service]).find(({ text }) => text.endsWith('502'));
  const action = site && siteActions(site).find(({ name }) => name === 'Edit port');
  return action ? [{ name: action.name, action }] : [];
}

/** In a terminal, commands follow the colon. Here a button does, or nothing. @param {string} advice @param {Remedy[]} remedies */
function withoutColon(advice, remedies) {
  const button = remedies.find(({ action }) => action);
  const completed = (/** @type {string} */ start) => (button ? `${start.slice(0, -1)}, press "${button.name}".` : '');
  return advice.replace(/ To [^.,]*:$/, completed).replace(/:$/, '.');
}

/** The detail as a sentence. It may start with a name, which keeps its case. @param {Finding} finding */
function sentence({ detail, objects }) {
  const startsWithName = objects.some(({ name }) => name && detail.startsWith(name));
  return `${startsWithName ? detail : capitalized(detail)}${detail.endsWith('.') ? '' : '.'}`;
}

/** @param {string} key @param {Finding[]} group @param {Tables} tables @returns {Problem} */
function problem(key, group, tables) {
  const [first] = group;
  const service = tables.service.get(first.objects[0]?.id);
  const remedies = [
    ...group.flatMap((finding) => finding.actions).flatMap(remedy),
    ...(service && group.some(({ kind }) => kind === 'sticky-slots') ? stickyRemedies(service) : []),
    ...(service && first.kind === 'site-down' ? portRemedies(service) : []),
  ];
  const details = group.map(sentence);
  // If the advice only names a guide, the detail says what to do.
  const advice = first.advice.startsWith('See docs/') ? (details.shift() ?? '') : withoutColon(first.advice, remedies);
  return {
    key,
    kind: first.kind,
    objects: group.flatMap((finding) => finding.objects),
    level: first.level,
    title: first.title,
    cause: WITH_CAUSE.includes(first.kind) ? capitalized(causeOf(first.detail).replace(/^service \S+ /, '')) : '',
    advice,
    details,
    href: target(first, tables),
    remedies: [...new Map(remedies.map((one) => [one.name, one])).values()],
  };
}

/** @type {Rule} */
const findings = (tables) =>
  [...grouped(tables.finding.get('all') ?? [], ({ group }) => group)].map(([key, group]) =>
    problem(key, group, tables),
  );

/** @type {Rule} */
function room(tables) {
  let used = 0;
  let total = 0;
  for (const node of tables.node.values())
    if (node.state === 'ready' && node.availability === 'active') total += node.memory;
  for (const task of tables.task.values()) if (task.node && task.state <= RUNNING) used += task.memory;
  if (!total || used < 0.9 * total) return [];
  return [
    {
      key: 'room',
      level: 'hint',
      title: `${Math.round((100 * used) / total)} % of the memory is reserved`,
      href: path('nodes', '', { sort: '-Reserved' }),
      advice: 'If a node is lost, its tasks may not fit on the others. Add a node, or reserve less.',
    },
  ];
}

/**
 * One line for each of a few services, or one for all.
 * @param {string} key
 * @param {Service[]} found
 * @param {string} what
 * @param {string} advice
 * @param {(service: Service) => Remedy[]} [help]
 * @returns {Problem[]}
 */
function hints(key, found, what, advice, help) {
  if (found.length > SINGLE_MAX) {
    return [
      {
        key,
        level: 'hint',
        title: `${found.length} services ${what.replace(/^has/, 'have')}`,
        advice,
        href: path('services', '', { show: key }),
      },
    ];
  }
  return found.map((service) => ({
    key: key + service.id,
    level: 'hint',
    title: `${service.name} ${what}`,
    advice,
    href: path('services', service.id),
    remedies: help?.(service),
  }));
}

/** A second replica of a service with local data would start without that data. */
export const isSingle = (/** @type {Service} */ service) =>
  service.mode === 'replicated' && service.replicas === 1 && !service.has_local_data;
export const isUnchecked = (/** @type {Service} */ service) =>
  !service.has_health_check && !service.mode.endsWith('job');

/** @type {Rule} */
const single = (tables) =>
  hints(
    'single',
    [...tables.service.values()].filter(isSingle),
    'has a single replica',
    'It is unavailable while its task restarts.',
    (service) => serviceButton(service, 'Scale'),
  );

/** @type {Rule} */
const unchecked = (tables) =>
  hints(
    'unchecked',
    [...tables.service.values()].filter(isUnchecked),
    'has no health check',
    'Unless its image has one, an update continues even if the new version does not respond.',
  );

/** In a swarm with a repository, the findings report what has no backup. @type {Rule} */
function backups(tables) {
  const protection = tables.protection.get('all');
  if (protection?.has_repository) return [];
  const lacksSchedule = tables.backup.get('all')?.some(({ every }) => every === 0);
  if (!lacksSchedule && !protection?.unsaved.length) return [];
  const title = lacksSchedule ? 'A manager writes no backups' : 'A volume with data has no backup';
  return [{ key: 'backups', level: 'hint', title, advice: 'See what is not backed up.', href: path('backups') }];
}

/** The managers send the most severe findings first. @type {Rule[]} */
const RULES = [findings, backups, room, single, unchecked];

export const problems = computed((tables) => RULES.flatMap((rule) => rule(tables)));

/**
 * The findings about these services, their volumes and their stack.
 * @param {Service[]} services
 * @param {string} [stack]
 */
export function problemsOf(services, stack) {
  const { volume, clustervolume } = swarm.tables;
  const own = new Set([
    `stack ${stack}`,
    ...services.map(({ name }) => `service ${name}`),
    ...usedBy(volume.get('all'), services).map(({ name }) => `volume ${name}`),
    ...usedBy(clustervolume.get('all'), services).map(({ name }) => `cluster-volume ${name}`),
  ]);
  return problems().filter(({ objects }) => objects?.some(({ kind, name }) => own.has(`${kind} ${name}`)));
}

/** The findings about a node. @param {string} id */
export const problemsOfNode = (id) =>
  problems().filter(({ objects }) => objects?.some((object) => object.kind === 'node' && object.id === id));
