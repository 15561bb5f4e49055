import assert from 'node:assert/strict';
import { join } from 'node:path';
import { mock } from 'node:test';
import { findLogin, saveLogin } from '../../../src/cli/login/saved-login.ts';
import { bytesToBase64 } from '../../../src/base/base64.ts';
import type { ClusterNode } from '../../../src/index.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { eventually } from '../process-fixture.ts';
import { Client, Consoles, key } from './console-fixture.ts';

describe('the limits of tokens and of commands with a login', function suite() {
  this.timeout(120_000);
  const consoles = new Consoles();
  let node: ClusterNode;
  let client: Client;

  const bearer = (token: string): Client => new Client(client.url, { authorization: `Bearer ${token}` });
  const toCall = (name: string, input: unknown, more: object = {}): object => {
    const [service, method] = name.split('/');
    const encoded = bytesToBase64(createMsgpackCodec().encode(input));
    return { service: `scalebus.${service}`, method, input: encoded, ...more };
  };
  const toConfig = (name: string): string => `kind: config\nname: ${name}\nvalue: 1\n`;

  before(async () => {
    const accounts = {
      root: { key, manage: ['*'] },
      viewer: { key, view: ['resources'] },
      sensor: { key, publish: ['/mqtt/**'] },
    };
    const options = { key: 'the key that only nodes have', registry: true, data: consoles.folder(), accounts };
    ({ node, client } = await consoles.start(options, { accounts: true }));
    await eventually('the node is ready', async () => (await fetch(`${client.url}readyz`)).ok);
  });
  after(() => consoles.stop());

  it('accepts attached files, but runs none as code without the code key', async () => {
    const files = { 'a.js': { base64: btoa('export const authenticate = () => {};'), signature: '00' } };
    const text = 'kind: mqtt-gateway\nname: a\nlisten: 127.0.0.1:0\nauthenticate: !file a.js\n';
    const code = await client.as('root').send('relay', toCall('resources/apply', [{ file: 'a.yaml', text, files }]));
    assert.match(await code.text(), /runs no code of documents/);
    const source = { file: 'b.yaml', text: 'kind: config\nname: b\nvalue: !file a.js\n', files };
    for (const method of ['diff', 'apply']) {
      assert.equal(await client.as('viewer').status('relay', toCall(`resources/${method}`, [source])), 403);
      await client.as('root').text('relay', toCall(`resources/${method}`, [source]));
    }
  });

  it('names the user in the history, and the change in the audit log, whatever the command sends', async () => {
    const sources = [{ file: 'console (viewer)', text: toConfig('late') }];
    await client.as('root').text('relay', toCall('resources/apply', sources, { timeoutMs: 0 }));
    assert.match(await client.as('root').text('audit?search=config/late'), /created config\/late/);
    assert.match((await node.resources.history('config/late'))[0]?.note ?? '', /^apply \(root\)/);
  });

  it('does not let a viewer make the nodes wait for a revision', async () => {
    const ask = (waitMs: unknown): Promise<number> =>
      client.as('viewer').status('relay', toCall('resources/status', { revision: 1e6, waitMs }, { timeoutMs: 5000 }));
    assert.deepEqual([await ask(3_600_000), await ask('soon')], [200, 400]);
  });

  it('does not declare a node lost for a request that is audited as a dry run', async () => {
    await client.as('root').text('relay', toCall('operations/lose', { node: 'away', yes: 1 }));
    assert.doesNotMatch(await client.as('root').text('registry'), /away/);
  });

  it('refuses an input that is far larger when it is decoded', async () => {
    const dense = Array.from({ length: 500_000 }, () => []);
    assert.equal(await client.as('sensor').status('relay', toCall('node/host', dense)), 400);
  });

  it('does not let a token renew itself forever', async () => {
    const first = await client.as('root').json<{ id: string; token: string }>('tokens/create', { label: 'login' });
    const second = await bearer(first.token).json<{ parent: string; token: string }>('tokens/create', { label: 'a' });
    assert.equal(await bearer(second.token).status('tokens/create', { label: 'b' }), 403);
    assert.equal(second.parent, first.id);
    assert.equal(await bearer(second.token).status('members'), 200);
  });

  it('revokes a token together with its parent token, unless it was created with the password', async () => {
    type Made = { id: string; token: string; expiresMs: number };
    const login = await client.as('root').json<Made>('tokens/create', { label: 'login', lifeMs: 60_000 });
    const create = (more: object = {}): Promise<Made> =>
      bearer(login.token).json('tokens/create', { label: 'a', ...more });
    const [child, own] = [await create(), await create({ password: key })];
    assert.deepEqual([child.expiresMs, own.expiresMs > login.expiresMs], [login.expiresMs, true]);
    assert.equal(await bearer(login.token).status('tokens/create', { label: 'a', password: 'wrong' }), 403);
    const live = await bearer(child.token).send('registry/live?path=/quiet&afterRevision=1');
    await bearer(login.token).text('tokens/revoke', { id: login.id });
    assert.match(await live.text(), /the login has ended/);
    assert.deepEqual(
      [await bearer(child.token).status('members'), await bearer(own.token).status('members')],
      [401, 200],
    );
    assert.doesNotMatch(await client.as('root').text('tokens'), new RegExp(child.id));
  });

  it('creates no token for a cookie alone', async () => {
    const cookie = (await client.send('login', { name: 'root', password: key })).headers.get('set-cookie') ?? '';
    const page = new Client(client.url, { cookie });
    assert.equal(await page.status('tokens/create', { label: 'a' }), 403);
    assert.equal(await page.status('tokens/create', { label: 'a', password: key }), 200);
  });

  it('does not let an account fill the registry with tokens', async () => {
    const sensor = client.as('sensor');
    assert.equal(await sensor.status('tokens/create', { label: 'a', rights: { call: ['a'.repeat(20_000)] } }), 413);
    await Promise.all(
      Array.from({ length: 11 }, async () => {
        for (let count = 0; count < 10; count += 1) await sensor.status('tokens/create', { label: 'a' });
      }),
    );
    assert.equal((await sensor.json<unknown[]>('tokens')).length, 100);
  });

  it('queries the registry only once for an invalid token that is sent repeatedly', async () => {
    const get = mock.method(node.registry, 'get');
    const stranger = bearer(`sbt_${'1'.repeat(12)}_${'0'.repeat(64)}`);
    for (let count = 0; count < 3; count += 1) assert.equal(await stranger.status('members'), 401);
    assert.equal(get.mock.calls.filter(({ arguments: [path] }) => path.includes('tokens')).length, 1);
    get.mock.restore();
  });

  it('does not let a device change the password that its fleet shares', async () => {
    const text = JSON.stringify({ kind: 'account', name: 'fleet', key, publish: ['/mqtt/**'] });
    await node.resources.wait((await node.resources.apply([{ file: 'fleet.yaml', text }])).revision);
    assert.equal(await client.as('fleet').status('password', { old: key, password: 'only one knows this' }), 403);
  });

  it('ignores a saved login if a script has a node certificate for the cluster port', () => {
    const env = { XDG_CONFIG_HOME: consoles.folder() };
    const saved = { url: 'https://console.invalid/', token: 'sbt_1' };
    saveLogin(join(env.XDG_CONFIG_HOME, 'scalebus/login.json'), saved);
    assert.partialDeepStrictEqual(findLogin(env, undefined, undefined), saved);
    const tls = { SCALEBUS_TLS_CA: 'ca.pem', SCALEBUS_TLS_CERT: 'a.pem', SCALEBUS_TLS_KEY: 'a.key' };
    assert.equal(findLogin({ ...env, ...tls }, undefined, undefined), undefined);
  });
});
