import assert from 'node:assert/strict';
import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { authToken, type JwtPlan, readJwtKeys } from '../../../src/config/auth-token.js';
import { Authority } from '../tls/certificates.js';
import { loadConfig } from './load.js';

const authority = new Authority();
after(() => authority.remove());
const missing = join(authority.folder, 'missing');

const parse = (text: string) => authToken.parse(text, '--auth-token');
const planOf = (text: string): JwtPlan => {
  const plan = parse(text);
  assert.ok(plan.kind === 'jwt');
  return plan;
};
const keysOf = (text: string) => readJwtKeys(planOf(text), '--auth-token');

/** Both halves of a pair in files, in PEM. */
function pair(
  name: string,
  keys: { readonly privateKey: KeyObject; readonly publicKey: KeyObject },
) {
  const { privateKey, publicKey } = keys;
  return {
    secret: authority.write(`${name}.key`, privateKey.export({ type: 'pkcs8', format: 'pem' })),
    open: authority.write(`${name}.pub`, publicKey.export({ type: 'spki', format: 'pem' })),
  };
}

const rsa = pair('rsa', generateKeyPairSync('rsa', { modulusLength: 2048 }));
const otherRsa = pair('other', generateKeyPairSync('rsa', { modulusLength: 2048 }));
const p256 = pair('p256', generateKeyPairSync('ec', { namedCurve: 'P-256' }));
const p384 = pair('p384', generateKeyPairSync('ec', { namedCurve: 'P-384' }));
const ed = pair('ed', generateKeyPairSync('ed25519'));

test('simple tokens are the default', async () => {
  for (const text of ['simple', '', 'simple,ttl=1']) {
    assert.deepEqual(parse(text), { kind: 'simple' });
  }
  const { config, warnings } = await loadConfig({
    args: [],
    environment: {},
    stderrIsTerminal: false,
  });
  assert.deepEqual([config.authToken, warnings], [{ kind: 'simple' }, []]);
});

test('parses the JWT options like etcd', async () => {
  assert.deepEqual(parse('jwt,pub-key=a.pub,priv-key=a.key,sign-method=RS256,ttl=1h30m'), {
    kind: 'jwt',
    signMethod: 'RS256',
    publicKey: 'a.pub',
    privateKey: 'a.key',
    ttlMs: 5_400_000,
    unknown: [],
  });
  const plan = planOf('jwt,sign-method=ES512,pub-key=a.pub,ttl=');
  assert.deepEqual([plan.publicKey, plan.privateKey, plan.ttlMs], ['a.pub', null, 300_000]);
  // etcd warns about unknown options, and continues.
  const args = ['--auth-token=jwt,sign-method=HS256,priv-key=s,mode=fast'];
  const { config, warnings } = await loadConfig({ args, environment: {}, stderrIsTerminal: false });
  assert.equal(config.authToken.kind, 'jwt');
  assert.deepEqual(warnings, ['--auth-token: jwt has no option mode; remove it']);
});

test('reports invalid token options in one line', () => {
  const cases: readonly (readonly [string, RegExp])[] = [
    ['jot', /^--auth-token: expected "simple", or "jwt" with its options, found "jot"$/],
    ['jwt', /jwt needs sign-method=NAME/],
    ['jwt,sign-method=RS255,priv-key=a', /sign-method: expected RS256 or .*, found "RS255"/],
    ['jwt,sign-method=none,priv-key=a', /sign-method: expected .*, found "none"/],
    ['jwt,sign-method=RS256', /RS256 needs priv-key=PATH to sign tokens, or pub-key=PATH/],
    ['jwt,sign-method=HS256,pub-key=a', /HS256 needs priv-key=PATH with the secret/],
    ['jwt,sign-method', /expected name=value pairs, found "sign-method"/],
    ['jwt,sign-method=RS256=x', /expected name=value/],
    ['jwt,priv-key=a,sign-method=RS256,priv-key=b', /priv-key is set twice/],
    [
      'jwt,priv-key=a,sign-method=RS256,ttl=5',
      /ttl: expected a duration such as .*, from 1s to .*, found "5"/,
    ],
    ['jwt,priv-key=a,sign-method=RS256,ttl=-5m', /found "-5m"/],
  ];
  for (const [text, expected] of cases) {
    assert.throws(() => parse(text), { code: 'CONFIG_INVALID', message: expected }, text);
  }
});

test('accepts keys of each kind, including a public key alone and a key in a certificate', () => {
  assert.ok(keysOf(`jwt,sign-method=RS256,pub-key=${rsa.open},priv-key=${rsa.secret}`).signing);
  assert.ok(keysOf(`jwt,sign-method=PS512,priv-key=${rsa.secret}`).signing);
  assert.equal(keysOf(`jwt,sign-method=PS256,pub-key=${rsa.open}`).signing, null);
  assert.equal(keysOf(`jwt,sign-method=ES384,pub-key=${p384.open}`).signing, null);
  assert.ok(keysOf(`jwt,sign-method=EdDSA,pub-key=${ed.open},priv-key=${ed.secret}`).signing);
  const certificate = authority.issue('signer');
  const keys = keysOf(
    `jwt,sign-method=ES256,pub-key=${certificate.cert},priv-key=${certificate.key}`,
  );
  assert.equal(keys.verifying.type, 'public');
  const secret = authority.write('secret', 'anything at all');
  assert.equal(keysOf(`jwt,sign-method=HS512,priv-key=${secret}`).verifying.type, 'secret');
});

test('rejects keys that are missing, have the wrong type or do not match', () => {
  const empty = authority.write('empty', '');
  const small = pair('small', generateKeyPairSync('rsa', { modulusLength: 1024 }));
  const cases: readonly (readonly [string, RegExp])[] = [
    [`sign-method=RS256,priv-key=${missing}`, /^--auth-token: priv-key .*missing does not exist$/],
    [`sign-method=RS256,pub-key=${authority.folder}`, /pub-key .* is a directory/],
    [`sign-method=RS256,priv-key=${empty}`, /does not contain a private key in PEM format/],
    [`sign-method=HS256,priv-key=${empty}`, /is empty, but must contain the secret/],
    [`sign-method=RS256,priv-key=${rsa.open}`, /does not contain a private key/],
    [`sign-method=RS256,pub-key=${rsa.secret}`, /is a private key; use priv-key/],
    [`sign-method=RS256,pub-key=${empty}`, /contains neither a public key nor a certificate/],
    [`sign-method=RS256,priv-key=${p256.secret}`, /is of type ec, but RS256 needs rsa/],
    [
      `sign-method=ES256,priv-key=${p384.secret}`,
      /has the curve secp384r1, but ES256 needs prime256v1/,
    ],
    [`sign-method=EdDSA,pub-key=${rsa.open}`, /is of type rsa, but EdDSA needs ed25519/],
    [
      `sign-method=RS256,priv-key=${small.secret}`,
      /has 1024 bits, but an RSA key needs at least 2048/,
    ],
    [
      `sign-method=RS256,priv-key=${rsa.secret},pub-key=${otherRsa.open}`,
      /do not belong together$/,
    ],
  ];
  for (const [text, expected] of cases) {
    assert.throws(() => keysOf(`jwt,${text}`), { code: 'CONFIG_INVALID', message: expected }, text);
  }
});
