// The rules of the pages, without a browser: what is computed from rows, and how commands are written.

import assert from 'node:assert/strict';
import { test } from 'node:test';

// What the modules ask of a browser when they are loaded.
Object.assign(globalThis, {
  window: globalThis,
  addEventListener: () => {},
  location: { href: '', pathname: '/', search: '' },
  requestAnimationFrame: () => 0,
});
const { line } = await import('../web/command.js');
const { differences } = await import('../web/difference.js');
const { editable, pairChanges } = await import('../web/actions/action.js');
const { envLine, missingNames } = await import('../web/actions/editor.js');
const { changedLines } = await import('../web/text-difference.js');
const { decodeText } = await import('../web/files.js');
const { causeOf, recentFailures } = await import('../web/failures.js');
const { inWordsOf, withoutValues } = await import('../web/preview.js');
const { access } = await import('../web/session.js');
const { keyText, pasteText } = await import('../web/terminal-keys.js');
const { connection } = await import('../web/live.js');
const { problems } = await import('../web/problems.js');
const { parseRange } = await import('../web/range.js');
const { apply, emptyTables, swarm } = await import('../web/swarm.js');
const { arrange, find } = await import('../web/topology-layout.js');

const NAMED = { stack: '', labels: {}, created: 1, updated: 1 };
const NODE = {
  ...NAMED,
  state: 'ready',
  message: '',
  level: 'ok',
  text: 'ready',
  availability: 'active',
  role: 'worker',
  address: '',
  engine: '1',
  platform: '',
  cpu: 4e9,
  memory: 8e9,
  engine_labels: {},
  certificate_until: 0,
};
const SERVICE = {
  ...NAMED,
  mode: 'replicated',
  replicas: 2,
  image: 'nginx:2',
  version: 2,
  previous_version: 1,
  has_previous: true,
  scheduled: false,
  has_health_check: true,
  cpu: 0,
  memory: 0,
  constraints: [],
  networks: [],
  secrets: [],
  configs: [],
  ports: [],
  update: null,
};
const FINDING = { group: '', level: 'bad', detail: 'it fails', advice: 'Start it:', objects: [], actions: [] };

/** @param {Record<string, Record<string, any>>} rows */
function fill(rows) {
  swarm.tables = emptyTables();
  apply(swarm.tables, { raft: { status: { has_leader: true } }, ...rows });
  connection.state = 'live';
}
const titles = () => problems().map((problem) => `${problem.level}: ${problem.title}`);

test('a command can be pasted into a shell', () => {
  assert.equal(line(['service', 'scale', 'web=3']), 'skep service scale web=3');
  assert.equal(line(['node', 'rm', "it's $HOME", '']), "skep node rm 'it'\\''s $HOME' ''");
  assert.equal(line(['a\nb\u001b']), "skep $'a\\x0ab\\x1b'");
});

test('differences are named by their setting', () => {
  const spec = (/** @type {string} */ image, /** @type {string[]} */ args) => ({
    Name: 'web',
    TaskTemplate: { ForceUpdate: args.length, ContainerSpec: { Image: image, Args: args } },
  });
  assert.deepEqual(differences(spec('a:1', ['x']), spec('a:2', ['x', 'y'])), [
    { name: 'Image', before: 'a:1', after: 'a:2' },
    { name: 'Args', before: 'x', after: 'x y' },
  ]);
  assert.deepEqual(differences({ A: 1 }, { B: null }), [
    { name: 'A', before: '1', after: undefined },
    { name: 'B', before: undefined, after: 'null' },
  ]);
});

test('rows come, change and go', () => {
  fill({ node: { n1: { ...NODE, name: 'one' } }, unknown: { x: 1 } });
  assert.equal(swarm.tables.node.get('n1')?.id, 'n1');
  apply(swarm.tables, { node: { n1: null } });
  assert.equal(swarm.tables.node.size, 0);
});

test('the findings of one group are one problem, with all their remedies', () => {
  const finding = (/** @type {string} */ kind, /** @type {string} */ action) => {
    const object = { kind: 'service', id: 's1', name: 'web' };
    return { ...FINDING, kind, title: kind, objects: [object], actions: [{ kind: action, object }] };
  };
  const remedies = (/** @type {string[]} */ ...permissions) => {
    access.permissions = permissions.map((permission) => [permission, '']);
    fill({
      service: { s1: { ...SERVICE, name: 'web' } },
      finding: {
        all: [
          finding('service-update', 'roll-back-service'),
          finding('service-failures', 'show-logs'),
          finding('service-replicas', 'show-service'),
        ],
      },
    });
    assert.deepEqual(titles(), ['bad: service-update']);
    return problems()[0].remedies?.map(({ name }) => name);
  };
  assert.deepEqual(remedies('operate', 'logs'), ['Roll back', 'Logs', 'Show service']);
  assert.deepEqual(remedies('view'), ['Show service']);
});

test('after a failed deployment, the problem of a service has its cause and the rollback of the stack', () => {
  access.permissions = [['operate', '']];
  const object = { kind: 'service', id: 's1', name: 'shop_web' };
  const detail = 'service shop_web: update paused due to failure or early termination of task t1: no such image';
  const finding = { ...FINDING, kind: 'service-update', title: 'paused', detail, objects: [object] };
  const problemAfter = (/** @type {string} */ state) => {
    fill({
      service: { s1: { ...SERVICE, name: 'shop_web', stack: 'shop' } },
      deployment: { d2: { stack: 'shop', number: 2, state } },
      finding: { all: [{ ...finding, actions: [{ kind: 'roll-back-service', object }] }] },
    });
    return problems()[0];
  };
  assert.equal(problemAfter('failed').cause, 'No such image');
  assert.equal(problemAfter('failed').remedies?.[0].action?.title, 'Roll stack shop back');
  assert.equal(problemAfter('complete').remedies?.[0].action?.title, 'Roll shop_web back');
  assert.equal(causeOf(detail.replace(': ', ': update paused: ')), 'service shop_web: no such image');
});

test('advice does not announce a command that is not offered', () => {
  const actions = [{ kind: 'cancel-volume-operation', skep_args: ['volume', 'cancel', 'data'] }];
  const adviceFor = (/** @type {string} */ permission) => {
    access.permissions = [[permission, '']];
    fill({ finding: { all: [{ ...FINDING, kind: 'a', title: 'a', advice: 'They wait. To start them:', actions }] } });
    return problems()[0].advice;
  };
  assert.equal(adviceFor('deploy'), 'They wait.');
  assert.equal(adviceFor('administer'), 'They wait. To start them, press "Stop the operation".');
});

test('only recent failures of the present spec count', () => {
  const failed = (/** @type {number} */ age, version = 2) => ['s1', 1, 'n1', 704, 640, Date.now() - age, version];
  fill({ task: { new: failed(1_000), old: failed(3_600_000), replaced: failed(1_000, 1) } });
  assert.deepEqual(
    recentFailures(/** @type {any} */ ({ id: 's1', version: 2 })).map(({ id }) => id),
    ['new'],
  );
});

test('a message names the field of the form instead of its option', () => {
  const action = /** @type {any} */ ({ fields: [{ flag: '--prune', label: 'Remove' }], omits: /^known/ });
  const { err } = inWordsOf(action, { code: 0, out: '', err: "known\nuse --prune, --other or 'skep up --prune'" });
  assert.equal(err, `use "Remove", --other or 'skep up --prune'`);
});

test('a swarm with a repository needs no folders for backups', () => {
  const backup = { all: [{ id: 'm1', every: 0 }] };
  fill({ backup, protection: { all: { has_repository: false, unsaved: [] } } });
  assert.deepEqual(titles(), ['hint: A manager writes no backups']);
  fill({ protection: { all: { has_repository: false, unsaved: ['data'] } } });
  assert.deepEqual(titles(), ['hint: A volume with data has no backup']);
  fill({ backup, protection: { all: { has_repository: true, unsaved: [] } } });
  assert.deepEqual(titles(), []);
});

test('an editor changes only the lines that were edited', () => {
  const before = editable(['A=1', 'B=x=y', 'C=3', 'PEM=a\nb', 'BARE']);
  assert.deepEqual(pairChanges('env', before, before), []);
  assert.deepEqual(pairChanges('env', before, '\n B=x=y\nC=4\n# A=1'), ['--env-rm=A', '--env-add=C=4']);
});

test('the difference of two texts has the changed lines, and two around them', () => {
  const shown = (/** @type {string} */ before, /** @type {string} */ after) =>
    changedLines([...before].join('\r\n'), [...after].join('\n'))
      .map(({ sign, text }) => sign.trim() + text)
      .join(' ');
  assert.equal(shown('abc', 'abc'), '');
  assert.equal(shown('abcdefghij', 'aXcdefghi'), 'a -b +X c d h i -j');
  assert.equal(shown('aaa', 'aaaa'), 'a a +a');
  assert.equal(shown('abcd', 'bcda'), '-a b c d +a');
  assert.equal(shown('', 'a'), '+a');
});

test('the value of a variable is taken literally', () => {
  assert.equal(envLine('A', 'a"\\$b'), 'A="a\\"\\\\$$b"');
});

test('the editor adds the host names that the files lack', () => {
  fill({ network: { n1: { ...NAMED, name: 'skep-proxy' }, n2: { ...NAMED, name: 'shop_default' } } });
  const added = (/** @type {string} */ text, /** @type {string} */ kind, labels = {}) => {
    const web = { ...SERVICE, name: 'shop_web', stack: 'shop', networks: ['n2', 'n1'] };
    const kept = { Kind: kind, Files: [{ Content: `services:\n  web: ${text}` }] };
    const service = { ...web, labels: { 'skep.https': 'a.org:81', ...labels } };
    return missingNames(/** @type {any} */ (kept), [/** @type {any} */ (service)]);
  };
  assert.match(added('{}', 'stack'), /web:\n +networks: \[default, skep-proxy\][^]*a.org:81[^]*external: true/);
  assert.doesNotMatch(added('{}', 'project'), /networks/);
  assert.match(added('skep.https: www.a.org', 'stack'), /a.org:81/);
  for (const text of ['skep.https: A.org:81', '[skep.https=a.org:81/]', 'skep.https: ${NAME}'])
    assert.equal(added(text, 'stack'), '', text);
  assert.equal(added('{}', 'stack', { 'skep.https-password': 'users' }), '', 'the site would be open');
});

test('a dry run hides the values of variables', () => {
  const field = '    ~ TaskTemplate.ContainerSpec.Env:';
  assert.equal(withoutValues(`${field} A=old -> A=new\n+ Name: a=b`), `${field} A=••••••\n+ Name: a=b`);
});

test('an upload is text in any Unicode encoding, or is refused', () => {
  const wide = () => Buffer.from('\ufeffa: é', 'utf16le');
  for (const bytes of [Buffer.from('a: é'), Buffer.from('\ufeffa: é'), wide(), wide().swap16()])
    assert.equal(decodeText(bytes), 'a: é');
  assert.throws(() => decodeText(Buffer.from('a: é', 'latin1')), /Save it as UTF-8/);
});

test('keys are sent as a terminal sends them', () => {
  assert.deepEqual(
    [false, true].map((mode) => keyText({ key: 'ArrowUp' }, mode)),
    ['\x1b[A', '\x1bOA'],
  );
  assert.deepEqual(
    ['c', 'v', 'ArrowLeft'].map((key) => keyText({ key, ctrlKey: true }, false)),
    ['\x03', '', '\x1b[1;5D'],
  );
  assert.equal(keyText({ key: '@', ctrlKey: true, altKey: true }, false), '');
  assert.equal(pasteText('a\r\n\x1b[201~', true), '\x1b[200~a\r[201~\x1b[201~');
});

test('an action is offered by its kind, and one of another kind is shown as a command', () => {
  access.permissions = [['administer', '']];
  const object = { kind: 'node', id: 'd1', name: 'one' };
  const actions = [
    { kind: 'remove-node', object, skep_args: ['node', 'rm', 'd1'], line: 'skep node rm d1' },
    { kind: 'of-a-newer-release', object, skep_args: ['node', 'prune', 'd1'], line: 'skep node prune d1' },
  ];
  fill({
    node: { n1: { ...NODE, name: 'one', role: 'worker', daemon: 'd1' } },
    finding: { all: [{ ...FINDING, kind: 'daemon-down', title: 'skepd is down', actions }] },
  });
  const [remove, unknown] = problems()[0].remedies ?? [];
  assert.equal(remove.name, 'Remove skepd of one');
  assert.deepEqual(remove.action?.words({}), ['node', 'rm', 'd1']);
  assert.deepEqual(unknown, { name: 'skep node prune d1' });
});

test('findings come first, and no hint says to scale a service with local data', () => {
  const node = { kind: 'node', id: 'n1', name: 'n1' };
  const web = { ...SERVICE, name: 'web', replicas: 1, has_health_check: false };
  fill({
    node: { n1: { ...NODE, name: 'n1', state: 'down' } },
    service: { s1: web, s2: { ...web, name: 'db', has_health_check: true, has_local_data: true } },
    finding: {
      all: [
        { ...FINDING, kind: 'node-down', title: 'n1: the node is not ready', objects: [node] },
        { ...FINDING, kind: 'quorum-margin', group: 'quorum', level: 'warn', title: 'No manager may fail' },
      ],
    },
  });
  assert.deepEqual(titles(), [
    'bad: n1: the node is not ready',
    'warn: No manager may fail',
    'hint: web has a single replica',
    'hint: web has no health check',
  ]);
  assert.equal(problems()[0].href, '/nodes/n1');
});

test('the map is as large as it fits, and knows what is where', () => {
  const column = (/** @type {number} */ index, /** @type {number} */ count) => ({
    id: `n${index}`,
    name: '',
    level: 'ok',
    marks: '',
    tasks: Array.from({ length: count }, (_, slot) => /** @type {any} */ ({ id: `${index}.${slot}` })),
    isMatch: [],
  });
  const few = arrange([column(0, 3), column(1, 3)], 1000, 600);
  assert.equal(few.scale, 4);
  const [, second] = few.layout.cells;
  assert.equal(find(few.layout, second.x + 5, second.y + few.layout.head + few.layout.rowHeight + 2)?.task?.id, '1.1');
  assert.equal(find(few.layout, second.x + 5, second.y + 1)?.task, undefined);
  assert.equal(find(few.layout, 990, 5), undefined);
  const many = arrange(
    Array.from({ length: 1000 }, (_, index) => column(index, 20)),
    1700,
    900,
  );
  assert.equal(many.scale, 0);
  assert.ok(many.layout.height < 900, String(many.layout.height));
});

test('a time range is a length or two times', () => {
  assert.deepEqual(parseRange('1H30m', 6_000_000), { start: 600_000, end: 6_000_000, isFixed: false });
  assert.deepEqual(parseRange('1970-01-01T00:01Z/1970-01-01T00:02:30Z', 0), {
    start: 60_000,
    end: 150_000,
    isFixed: true,
  });
  for (const text of ['', '0m', '5', '-1h', '1/2', 'constructor', '2026-01-01', '2026-01-02/2026-01-01']) {
    assert.equal(parseRange(text, 0), null, text);
  }
});
