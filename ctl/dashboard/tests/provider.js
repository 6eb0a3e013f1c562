// A real OpenID Connect provider on loopback, whose key can be replaced, and which can be turned off.

import { generateKeyPairSync, randomUUID, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';

const GROUPS = { alice: ['shop-team', 'others'], bob: ['admins'], carol: ['others'] };

export const CLIENT_SECRET = 'a secret+with/signs';

export function newKey() {
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  return { privateKey, kid: randomUUID() };
}

/** A token as a CI system issues it. */
export function idToken({ privateKey, kid }, claims, alg = 'RS256') {
  const encoded = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');
  const signed = `${encoded({ alg, kid })}.${encoded({ exp: Math.floor(Date.now() / 1000) + 600, ...claims })}`;
  return `${signed}.${sign('sha256', Buffer.from(signed), privateKey).toString('base64url')}`;
}

export async function startProvider(packages) {
  const { default: Provider } = await import(createRequire(`${packages}/`).resolve('oidc-provider'));
  let answer;
  const server = createServer((request, response) => answer(request, response)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address();
  const own = {
    issuer: `http://127.0.0.1:${port}`,
    key: null,
    rotateKey() {
      own.key = newKey();
      answer = new Provider(own.issuer, {
        // A native client may return to any port of loopback.
        clients: [
          {
            client_id: 'skep',
            client_secret: CLIENT_SECRET,
            application_type: 'native',
            grant_types: ['authorization_code', 'urn:ietf:params:oauth:grant-type:device_code'],
            redirect_uris: ['http://127.0.0.1/signin'],
          },
        ],
        jwks: { keys: [{ ...own.key.privateKey.export({ format: 'jwk' }), kid: own.key.kid }] },
        features: { deviceFlow: { enabled: true } },
        cookies: { keys: ['cookies'] },
        claims: { email: ['email', 'email_verified'], profile: ['groups'] },
        findAccount: (_, sub) => ({
          accountId: sub,
          claims: () => ({
            sub,
            email: `${sub}@example.org`,
            email_verified: sub in GROUPS,
            groups: GROUPS[sub] ?? ['admins'],
          }),
        }),
      }).callback();
    },
    stop() {
      server.close();
      server.closeAllConnections();
    },
    resume: () => once(server.listen(port, '127.0.0.1'), 'listening'),
  };
  own.rotateKey();
  return own;
}

/** Signs in at the provider's own pages. */
export async function signInAs(page, name) {
  await page.locator('input[name=login]').fill(name);
  await page.locator('input[name=password]').fill('any');
  await page.getByRole('button', { name: 'Sign-in' }).click();
  await page.getByRole('button', { name: 'Continue' }).click();
}
