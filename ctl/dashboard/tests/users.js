// Users sign in at a provider: in the dashboard behind a reverse proxy, with `skep login`, and as a pipeline.
// Its arguments: nothing, the folder with the browser's packages, and that with the provider. It starts the swarm itself.

import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { createInterface } from 'node:readline';

import { confirm, launch, open, review } from './browser.js';
import { CLIENT_SECRET, idToken, newKey, signInAs, startProvider } from './provider.js';

const started = [];
process.on('exit', () => started.forEach((child) => child.kill()));

/** Starts a program, and waits for the lines that `first` and `last` match. Returns what `first` has captured. */
async function start(words, first, last = first, stream = 'stdout') {
  const child = spawn(words[0], words.slice(1));
  started.push(child);
  let found;
  for await (const line of createInterface(child[stream])) {
    found ??= first.exec(line)?.[1];
    if (last.test(line)) break;
  }
  assert.ok(found, words.join(' '));
  child.stdout.resume();
  child.stderr.resume();
  return { found, child };
}

/** Does not block, because the provider is in this process. Returns all that was printed. */
const skep = (line, env = {}) =>
  new Promise((done) => {
    execFile('skep', line.split(' '), { env: { ...process.env, ...env } }, (_, out, err) => done((out + err).trim()));
  });

async function root(line) {
  const printed = await skep(line);
  assert.doesNotMatch(printed, /error:/i, line);
  return printed;
}

process.env.SKEP_SOCKET = (
  await start(['skepd', 'dev', '--managers=1', '--workers=1'], /SKEP_SOCKET=(.*)/, /^Ctrl-C/)
).found;
const provider = await startProvider(process.argv[4]);
writeFileSync(`${process.env.HOME}/secret`, `${CLIENT_SECRET}\r\n`);
assert.match(await skep(`user provider add --issuer ${provider.issuer}/ --client-id skep corp`), /give exactly that/);
await root(
  `user provider add --issuer ${provider.issuer} --client-id skep --client-secret-file ${process.env.HOME}/secret corp`,
);
await root(`user provider add --ci --issuer ${provider.issuer} --client-id production --groups-claim repository ci`);
await root('user grant corp:shop-team operator --stack shop');
await root('user grant corp:admins admin');
await root('user grant ci:acme/shop deployer --stack shop');
for (const stack of ['shop', 'bank'])
  await root(`service create --detach --name ${stack}_web --label com.docker.stack.namespace=${stack} nginx`);
const [SKEP_HOST, SKEP_CA] = [await root('status --format {{.AdvertiseAddr}}'), await root('whoami --format {{.CA}}')];

// The proxy sends its own Host, as nginx does by default. Under the name localhost it is another site.
const proxy = createServer((asked, answer) => {
  if (asked.headers.host.startsWith('localhost'))
    return answer.setHeader('content-type', 'text/html').end(`<a href="${url}/services">Swarm</a>`);
  const headers = { ...asked.headers, host: upstream, 'x-forwarded-for': '203.0.113.1, 192.0.2.7' };
  const passed = request(`http://${upstream}${asked.url}`, { method: asked.method, headers }, (got) =>
    got.pipe(answer.writeHead(got.statusCode, got.headers)),
  );
  answer.on('close', () => passed.destroy());
  return asked.pipe(passed.on('error', () => answer.destroy()));
}).listen(0, '127.0.0.1');
await once(proxy, 'listening');
const url = `http://127.0.0.1:${proxy.address().port}`;
const upstream = (
  await start(
    ['env', '-u', 'SKEP_RESOLVE_IMAGE', 'skep', 'dashboard', '--users-only', '--listen=127.0.0.1:0', `--url=${url}`],
    /listening on ([\d.:]+)/,
  )
).found;

const browser = await launch();

async function newPage(address) {
  const context = await browser.newContext();
  // The provider's pages ask for fonts.
  await context.route(
    (target) => !['127.0.0.1', 'localhost'].includes(target.hostname),
    (route) => route.abort(),
  );
  const page = await open(context);
  await page.goto(address);
  return page;
}

async function dashboardOf(name, path = '/') {
  const page = await newPage(url + path);
  await page.getByRole('button', { name: 'Sign in with corp' }).click();
  await signInAs(page, name);
  return page;
}

const pipeline = (key, claims = {}, alg = undefined) =>
  skep('whoami', {
    SKEP_HOST,
    SKEP_CA,
    SKEP_TOKEN: idToken(
      key,
      { iss: provider.issuer, aud: 'production', sub: 'repo:acme/shop:main', repository: 'acme/shop', ...claims },
      alg,
    ),
  });

// An operator of one stack comes from a link on another site.
const alice = await newPage(url.replace('127.0.0.1', 'localhost'));
await alice.getByRole('link', { name: 'Swarm' }).click();
await alice.getByRole('button', { name: 'Sign in with corp' }).click();
await signInAs(alice, 'alice');
await alice.getByRole('link', { name: 'shop_web' }).click();
await confirm(await review(alice, 'Scale', { Replicas: '3' }));
assert.match(await root('service ls'), /shop_web .*\/3/);
for (const name of ['Update', 'Remove'])
  assert.equal(await alice.getByRole('button', { name, exact: true }).count(), 0, name);
await alice
  .getByRole('link', { name: /^Services/ })
  .first()
  .click();
await alice.getByRole('link', { name: 'shop_web' }).waitFor();
assert.doesNotMatch(await alice.content(), /bank_web|Audit log/);
const run = (page, words) =>
  page.evaluate(
    async (body) =>
      (await fetch('/api/run', { method: 'POST', headers: { 'content-type': 'application/json' }, body })).text(),
    JSON.stringify(words),
  );
assert.match(await run(alice, ['service', 'rm', 'shop_web']), /lacks the permission 'deploy'/);
assert.match(await run(alice, ['audit', '--format=json']), /lacks the permission 'administer'/);

await (await dashboardOf('carol')).getByText('corp/carol@example.org has no role').waitFor();
await (await dashboardOf('unverified')).getByText('has not verified').waitFor();

assert.match(await pipeline(provider.key), /ci\/repo:acme\/shop:main\nGrants: +deployer of shop/);
assert.match(await pipeline(provider.key, { repository: 'acme/shop-fork' }), /has no role/);
assert.match(await pipeline(provider.key, { aud: 'skep' }), /no provider with --ci/);
assert.match(await pipeline(provider.key, { exp: 1 }), /has expired/);
assert.match(await pipeline({ ...newKey(), kid: provider.key.kid }), /not valid/);
assert.match(await pipeline(provider.key, {}, 'HS256'), /not valid/);

const oldKey = provider.key;
provider.rotateKey();
const bob = await dashboardOf('bob', '/audit');
await bob
  .getByRole('row')
  .filter({ hasText: 'corp/alice@example.org' })
  .filter({ hasText: 'dashboard:192.0.2.7' })
  .filter({ hasText: 'UpdateService' })
  .first()
  .waitFor();
assert.match(await pipeline(provider.key), /deployer of shop/);
assert.match(await pipeline(oldKey), /does not have its key/);

const login = await start(
  ['skep', 'login', '--provider=corp', `--ca=${SKEP_CA}`, '--callback-port=0', '--name=swarm', SKEP_HOST],
  /Sign in at (.*)/,
  undefined,
  'stderr',
);
const loggedIn = once(login.child, 'exit');
await signInAs(await newPage(login.found), 'alice');
assert.deepEqual(await loggedIn, [0, null]);

const device = await start(
  ['skep', 'login', '--provider=corp', '--device', '--name=swarm', SKEP_HOST],
  /Sign in at (\S+)/,
  undefined,
  'stderr',
);
const entered = once(device.child, 'exit');
const phone = await newPage(device.found);
await phone.getByRole('button', { name: 'Continue' }).click();
await signInAs(phone, 'alice');
assert.deepEqual(await entered, [0, null]);

// The dashboard asks no registry for a user who may not deploy, and no local one for a deployer.
let lookups = 0;
const registry = createServer((_, answer) => answer.end())
  .on('connection', () => lookups++)
  .listen(0, '127.0.0.1');
await once(registry, 'listening');
const local = `127.0.0.1:${registry.address().port}`;
const update = () => run(alice, ['service', 'update', '--detach', `--image=${local}/app`, 'shop_web']);
assert.match(await update(), /lacks the permission 'deploy'/);
await root('user grant corp:shop-team deployer --stack shop');
assert.match(await update(), /only for administrators/);
assert.equal(lookups, 0);
await root(`stack allow shop registry=${local}`);
await update();
assert.notEqual(lookups, 0);

// A typed login must be confirmed by its registry, which this one never does.
const base64 = (text) => Buffer.from(text).toString('base64');
for (const [host, refusal] of [
  [local, /has not confirmed this login/],
  ['other.test', /no image is from the registry/],
]) {
  const files = {
    file: base64(`services: {web: {image: '${local}/app'}}`),
    'registry login': base64(JSON.stringify({ [host]: { auth: base64('ci:typo') } })),
  };
  const words = ['stack', 'deploy', '--detach', '--compose-file=file', '--with-registry-auth', 'shop'];
  assert.match(await run(alice, { words, files }), refusal);
}
await root('user revoke corp:shop-team deployer --stack shop');

// Without the provider, sessions and pipelines go on, and nobody new gets in.
provider.stop();
assert.match(await skep('--context swarm service ls'), /shop_web/);
assert.match(await run(alice, ['service', 'inspect', 'shop_web']), /"code":0/);
assert.match(await pipeline(provider.key), /deployer of shop/);
assert.match(await pipeline(newKey()), /provider ci cannot be used now/);
await root('user create dave');
await root('user grant dave viewer');
const dave = await newPage(`${url}/services`);
await dave.getByLabel('Token').fill((await root('user token dave')).split('\n')[0]);
await dave.getByRole('button', { name: 'Sign in', exact: true }).click();
await dave.getByRole('link', { name: 'bank_web' }).waitFor();
await provider.resume();

// Open pages follow the grants, and end with their user.
await root('user grant corp:shop-team viewer --stack bank');
await alice.getByRole('link', { name: 'bank_web' }).waitFor();
await root('user revoke corp:shop-team operator --stack shop');
await alice.getByRole('link', { name: 'shop_web' }).waitFor({ state: 'detached' });
await root('user rm corp/alice@example.org');
await alice.getByRole('button', { name: 'Sign in with corp' }).waitFor();
assert.match(await skep('--context swarm service ls'), /revoked/);
assert.match(await root('audit --format {{.User}}:{{.Action}}:{{.Result}}'), /corp\/bob@example.org:SignIn:ok/);

await browser.close();
process.exit(0);
