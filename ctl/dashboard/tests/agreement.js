// Takes a project and its swarm through random states. After each, the overview, the stack's page, `skep ps`, `skep doctor`
// and the metrics must agree, and say what the state is. The dashboard runs on manager-1 of three. SEED chooses the order.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';

import { cause, complaints, eventually, inBrowser, open, skep, visit } from './browser.js';

/** @import {Page} from 'playwright-core' */

/**
 * `headline` is what the overview says if nothing else is wrong, `stack` is the verdict on the stack, and `finding` is
 * the ID that `skep doctor` reports.
 * @typedef {{enter: () => unknown, headline: RegExp, stack: string, finding?: string}} ProjectState
 * @typedef {{enter: () => unknown, leave: () => unknown, finding?: string, isKnown: boolean}} SwarmState
 * @typedef {{ID: string, Severity: string, Title: string}} Finding
 */

const folder = mkdtempSync(`${tmpdir()}/agreement-`);
const otherManager = `--socket=${await cause('locate manager-2')}`;

/** Runs a command that may fail. @param {...string} words */
const attempt = (...words) => spawnSync('skep', words, { encoding: 'utf8', cwd: folder });
/** @param {string} text */
const jsonLines = (text) => text.split('\n').flatMap((line) => (line ? JSON.parse(line) : []));

/** Deploys the project with these settings of its worker. @param {object} [worker] @param {string} [action] */
function up(worker = {}, action = 'pause') {
  const deploy = { update_config: { monitor: '2s', failure_action: action } };
  const services = {
    web: { image: 'web', restart: 'always', deploy: { ...deploy, replicas: 2 } },
    worker: { image: 'worker', restart: 'always', deploy, ...worker },
    report: { image: 'sim:job', labels: { 'skep.cron': '*/5 * * * * *' }, deploy: { mode: 'replicated-job' } },
  };
  writeFileSync(`${folder}/compose.yaml`, JSON.stringify({ name: 'shop', services }));
  attempt('up', '--quiet');
}

/** @param {string} script of a simulated task @param {object} [more] */
const running = (script, more) => ({ environment: { SKEP_SIM: script }, ...more });

/** @type {Record<string, ProjectState>} */
const PROJECT_STATES = {
  running: { enter: () => {}, headline: /^Everything runs/, stack: 'ok running' },
  stopped: {
    enter: () => skep('stop', '--detach', '--project-name=shop'),
    headline: /^2 services are stopped/,
    stack: 'off stopped',
    finding: 'service-stopped',
  },
  'scaled to 0': {
    enter: () => skep('service', 'scale', '--detach', 'shop_worker=0'),
    headline: /^shop_worker: scaled to 0/,
    stack: 'off partly stopped',
    finding: 'service-stopped',
  },
  exited: {
    enter: () => up(running('run=8s', { restart: 'no' })),
    headline: /^shop_worker: exited with code 0/,
    stack: 'off partly stopped',
    finding: 'service-stopped',
  },
  'rolled back': {
    enter: () => up({ image: 'sim:crash' }, 'rollback'),
    headline: /^shop: the last deployment failed, and was rolled back/,
    stack: 'warn deployment rolled back',
    finding: 'deployment-failed',
  },
  crashing: {
    enter: () =>
      skep(
        'service',
        'update',
        '--detach',
        '--image=sim:crash',
        '--update-failure-action=continue',
        '--restart-delay=1s',
        'shop_worker',
      ),
    headline: /^shop_worker: tasks keep failing/,
    stack: 'bad in trouble',
    finding: 'service-failures',
  },
  'failed deployment': {
    enter: () => up({ image: 'sim:crash' }),
    headline: /the last deployment has failed/,
    stack: 'bad in trouble',
    finding: 'service-update',
  },
};

/** This state ends with the third crash, so it is not combined with a fault of the swarm. @type {ProjectState} */
const FIRST_CRASH = {
  enter: () => up(running('run=20s exit=1')),
  headline: /^shop_worker: a task has just failed/,
  stack: 'warn a task has just failed',
  finding: 'task-failed',
};

/** @param {string} verb @param {...string} names */
const causeAll =
  (verb, ...names) =>
  async () => {
    for (const name of names) await cause(`${verb} ${name}`);
  };

/** @type {SwarmState} */
const HEALTHY = { enter: () => {}, leave: () => {}, isKnown: true };

/** @type {Record<string, SwarmState>} */
const FAULTS = {
  'lost node': {
    enter: causeAll('disconnect', 'worker-1'),
    leave: causeAll('connect', 'worker-1'),
    finding: 'node-down',
    isKnown: true,
  },
  'lost manager': {
    enter: causeAll('kill', 'manager-3'),
    leave: causeAll('restart', 'manager-3'),
    finding: 'manager-unreachable',
    isKnown: true,
  },
  'no quorum': {
    enter: causeAll('kill', 'manager-2', 'manager-3'),
    leave: causeAll('restart', 'manager-2', 'manager-3'),
    finding: 'quorum-lost',
    isKnown: false,
  },
  'demoted host': {
    enter: () => skep(otherManager, 'node', 'demote', 'manager-1'),
    leave: () => skep(otherManager, 'node', 'promote', 'manager-1'),
    isKnown: false,
  },
};

/** The class and the words of a status. @param {import('playwright-core').Locator} status */
async function verdictOf(status) {
  const [classes, text] = [await status.getAttribute('class'), await status.innerText()];
  return `${classes?.replace('status ', '')} ${text}`;
}

/** The findings of `skep doctor` must be those of the metrics and of the overview. @param {Page} overview @param {string[]} metrics */
async function compareFindings(overview, metrics) {
  /** @type {Finding[]} */
  const findings = jsonLines(attempt('doctor', '--format=json').stdout);
  const wrong = findings.filter(({ Severity }) => ['problem', 'warning'].includes(Severity));

  const exported = metrics.flatMap(
    (line) => /^skep_finding\{id="(.*?)",severity="(problem|warning)"/.exec(line)?.slice(1).join(' ') ?? [],
  );
  assert.deepEqual(new Set(exported), new Set(wrong.map(({ ID, Severity }) => `${ID} ${Severity}`)));

  const listed = await overview
    .getByRole('list', { name: 'Problems' })
    .locator('li > div:first-of-type > a')
    .allInnerTexts();
  for (const title of listed)
    assert.ok(
      wrong.some(({ Title }) => title.toLowerCase().endsWith(Title.toLowerCase())),
      `doctor lacks "${title}"`,
    );
  assert.equal(listed.length > 0, wrong.length > 0, JSON.stringify(wrong));
  return { findings, wrong };
}

/** Each service must have the same verdict and counts in `skep ps`, on the stack's page and in the metrics. @param {Page} page @param {string[]} metrics */
async function compareServices(page, metrics) {
  const classes = { running: 'ok', idle: 'off', stopped: 'off', changing: 'busy', warning: 'warn', problem: 'bad' };
  const rows = jsonLines(attempt('ps', '--format=json').stdout);
  assert.equal(rows.length, 3);
  for (const { Name: name, Status: status, Verdict: verdict } of rows) {
    const shown = await verdictOf(
      page.getByRole('table', { name: 'Services' }).getByRole('row', { name }).locator('.status'),
    );
    assert.equal(shown.split(' ')[0], classes[/** @type {keyof typeof classes} */ (verdict)], name);
    if (name === 'shop_report') continue;

    const value = (/** @type {string} */ kind) =>
      metrics.find((line) => line.startsWith(`skep_service_${kind}_replicas{service="${name}"}`))?.split(' ')[1];
    assert.equal(`${value('running')}/${value('desired')}`, /\((.*)\)/.exec(status)?.[1] ?? '0/0', name);
  }
}

/** @param {Page} overview @param {Page} stackPage @param {ProjectState} project @param {SwarmState} swarm */
async function compare(overview, stackPage, project, swarm) {
  const metrics = (await cause('scrape manager-1')).split('\t');
  const headline = await verdictOf(overview.locator('h1 .status'));
  const stack = await verdictOf(stackPage.locator('.heading .status'));
  assert.equal(await verdictOf(overview.locator('.application', { hasText: 'shop' }).locator('.status')), stack);

  const { findings, wrong } = await compareFindings(overview, metrics);
  const has = (/** @type {string | undefined} */ id) =>
    !id || findings.some(({ ID, Severity }) => ID === id && Severity !== 'fine');
  assert.ok(has(swarm.finding), `doctor lacks ${swarm.finding}`);
  if (wrong.some(({ Severity }) => Severity === 'problem')) assert.match(headline, /^bad/);
  else if (wrong.length) assert.match(headline, /^(warn|bad)/);

  if (!swarm.isKnown) {
    assert.match(stack, /^off not (known|checked)/);
    assert.match(headline, swarm.finding ? /^bad/ : /^off Last known state/);
    assert.notEqual(attempt('--timeout=1s', 'ps').status, 0);
    assert.ok(!findings.some(({ ID, Severity }) => ID === 'service-replicas' && Severity === 'fine'));
    return;
  }

  assert.equal(stack, project.stack);
  assert.ok(has(project.finding), `doctor lacks ${project.finding}`);
  await compareServices(stackPage, metrics);
  if (stack.startsWith('warn')) assert.match(attempt('ps').stderr, /has a warning/);
  if (swarm === HEALTHY) assert.match(await overview.locator('.heading').innerText(), project.headline);
}

let state = Number(process.env.SEED);
/** A copy in a random order. @template T @param {T[]} items */
function shuffled(items) {
  const random = () => (state = (state * 48_271) % 2_147_483_647);
  return items
    .map((item) => ({ item, key: random() }))
    .sort((a, b) => a.key - b.key)
    .map(({ item }) => item);
}

await inBrowser(async (overview) => {
  const stackPage = await open(overview.context());
  /** @param {string} name @param {ProjectState} project @param {SwarmState} swarm */
  const agree = (name, project, swarm) =>
    eventually(() => compare(overview, stackPage, project, swarm)).catch((error) => {
      throw new Error(`with SEED=${process.env.SEED}, in the state "${name}"`, { cause: error });
    });

  up();
  await visit(stackPage, '/stacks/shop');
  FIRST_CRASH.enter();
  await agree('first crash', FIRST_CRASH, HEALTHY);
  await overview.getByRole('list', { name: 'Problems' }).getByText('a task has just failed').waitFor();

  const faults = shuffled(Object.entries(FAULTS));
  for (const [index, [name, project]] of shuffled(Object.entries(PROJECT_STATES)).entries()) {
    skep('stack', 'rm', 'shop');
    up();
    project.enter();
    await agree(name, project, HEALTHY);

    const [fault, swarm] = faults[index % faults.length];
    await swarm.enter();
    await agree(`${name}, ${fault}`, project, swarm);
    await swarm.leave();
    await agree(`${name}, after ${fault}`, project, HEALTHY);
  }
  assert.deepEqual(complaints, []);
}).finally(() => rmSync(folder, { recursive: true }));
