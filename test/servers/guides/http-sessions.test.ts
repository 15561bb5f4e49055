/** The guides whose commands need curl or OpenSSL. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect, type TLSSocket } from 'node:tls';
import { type ClusterNode, createNode, local, type NodeOptions } from '../../../src/index.ts';
import { runBlock } from '../../docs/run-block.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { buildTimeoutMs } from '../../integration/built-package.ts';
import { GuideReader, untilPrinted } from '../../integration/guides/guide-reader.ts';
import { rootFolder } from '../../integration/process-fixture.ts';
import { skipWithout } from '../needs.ts';
import { dataKey } from '../../fixtures/data-key.ts';

const fixture = (name: string): string => join(rootFolder, 'test/fixtures/tls', `${name}.pem`);

describe('the commands of the guide to the console', function guide() {
  this.timeout(buildTimeoutMs);
  before(function needs() {
    skipWithout(this, ['curl', '--version']);
  });
  const reader = new GuideReader('console');
  const asAnna = (line = ''): string => line.replace('-u anna', "-u 'anna:choose another password'");

  it('log users in, follow and publish events, write the audit log, and revoke a token', async () => {
    await reader.nodeWithToken(reader.block('start'));
    assert.match(await reader.type(reader.block('link-token')), /"name":"gateway"/);
    reader.setVariable('SUDO_USER', 'anna');
    await reader.type(reader.block('audit'));
    await reader.save('people.yaml', reader.block('people.yaml'));
    const [apply, members] = reader.lines('accounts', 2);
    await reader.type(apply);
    await reader.repeat('curl -H "authorization: Bearer $TOKEN" http://127.0.0.1:7780/api/members', /unauthorized/);
    await reader.repeat(members, /"name":"gateway"/);
    await reader.repeat('scalebus stream read audit --from start --until-now', /"user":"anna \(guest\)"/);

    const [follow, publish] = reader.lines('api', 2);
    const live = await reader.open(asAnna(follow));
    const listener = await reader.listen('scalebus sub /greeting');
    await reader.type(asAnna(publish));
    await untilPrinted(listener, /hello/);
    await reader.repeat('scalebus explain /device/a', /wants/);
    await reader.type('scalebus pub /device/a live');
    await untilPrinted(live, /^data: .*"live"/m);

    delete reader.env['SCALEBUS_NODE'];
    reader.secrets.push('choose another password');
    await reader.type('scalebus login http://127.0.0.1:7780 --user anna');
    const [create, list, revoke = ''] = reader.lines('tokens', 3);
    reader.secrets.push('choose another password');
    const [token] = (await reader.type(create)).split('\n');
    const request = `curl -H 'Authorization: Bearer ${token}' http://127.0.0.1:7780/api/members`;
    assert.match(await reader.type(request), /"name":"gateway"/);
    const lives = (await reader.type(`${list} --json`)).split('\n').map((line) => {
      const { createdMs, expiresMs } = JSON.parse(line) as { createdMs: number; expiresMs: number };
      return Math.round((expiresMs - createdMs) / 3_600_000);
    });
    assert.deepEqual(new Set(lives), new Set([12, 90 * 24]), 'the hours of the login and of the token');
    const [, id = ''] = /^(\S+) .*monitoring/m.exec(await reader.type(list)) ?? [];
    await reader.type(revoke.replace('ID', id));
    assert.match(await reader.type(request), /unauthorized/);
  });

  it('serve HTTPS, which needs a login and sets HSTS for a day', async () => {
    copyFileSync(fixture('node-a'), 'fullchain.pem');
    copyFileSync(fixture('node-a-key'), 'privkey.pem');
    await reader.node(reader.block('https'));
    const answer = await reader.type(`curl -i --cacert '${fixture('cluster-ca')}' https://127.0.0.1:7780/api/members`);
    assert.match(answer, /^HTTP\/1.1 401/);
    assert.match(answer, /^strict-transport-security: max-age=86400\r$/m);
  });
});

describe('the commands of the guide to clients', function guide() {
  this.timeout(buildTimeoutMs);
  before(function needs() {
    skipWithout(this, ['curl', '--version']);
  });
  const reader = new GuideReader('clients');

  it('call a service over HTTP, and allow the named origin only on the WebSocket', async () => {
    const entry = new URL('../../../src/index.ts', import.meta.url).href;
    await reader.save(
      'shop.mjs',
      `import { call, defineService } from '${entry}';
      const shop = defineService('shop', { version: '1.0.0', methods: { price: call() } });
      export const start = (node) => void node.rpc.register(shop, { price: ({ item }) => item.length });`,
    );
    await reader.nodeWithToken(`${reader.block('start')} --load ./shop.mjs`);
    assert.equal(await reader.type(`${reader.block('curl')} -s`), '3\n');
    assert.match(await reader.type(`${reader.block('curl')} -i -H 'origin: http://127.0.0.1:8000'`), /^HTTP\/1.1 403/);
  });
});

describe('the commands of the guide to security', function guide() {
  this.timeout(buildTimeoutMs);
  before(function needs() {
    skipWithout(this, ['openssl', 'version']);
  });
  const reader = new GuideReader('security');

  it('create certificates with which nodes and commands connect, also alongside a second CA', async () => {
    await reader.type(`set -e\n${reader.block('certificates')}`);
    copyFileSync(fixture('node-b'), 'node-b.pem');
    copyFileSync(fixture('node-b-key'), 'node-b.key');
    await reader.type(`cat '${fixture('cluster-ca')}' >> ca.pem`);
    const use = (name: string): void => {
      const tls = { SCALEBUS_TLS_CERT: `${name}.pem`, SCALEBUS_TLS_KEY: `${name}.key`, SCALEBUS_TLS_CA: 'ca.pem' };
      Object.assign(reader.env, tls, { SCALEBUS_KEY: 'the key of this cluster' });
    };
    const names = ['gate', 'rules', 'node-b'];
    for (const name of names) {
      use(name);
      await reader.node(`scalebus node --name ${name}`);
    }
    for (const name of names) {
      await reader.repeat(`scalebus call scalebus.node host --at ${name}`, new RegExp(`"${name}"`));
    }
  });

  it('give a program its key and its certificate', async () => {
    await reader.type(`set -e\n${reader.block('certificates')}`);
    const key = 'the key of this cluster';
    const given = {
      process: { env: { CLUSTER_KEY: key } },
      lan: local,
      createNode: (options: NodeOptions) => createNode({ ...options, port: 0, seeds: [], logger: false }),
    };
    for (const block of ['key', 'tls']) {
      const node = await runBlock<ClusterNode>(reader.block(block), given, 'node');
      reader.onEnd(() => node.stop());
      await node.start();
      const members = `scalebus members --node ${node.address}`;
      await reader.type(members, 5);
      const tls =
        block === 'tls' ? 'SCALEBUS_TLS_CERT=rules.pem SCALEBUS_TLS_KEY=rules.key SCALEBUS_TLS_CA=ca.pem' : '';
      assert.match(await reader.type(`SCALEBUS_KEY='${key}' ${tls} ${members}`), /gate/);
    }
  });

  it('restrict the client of a listener to the device that its certificate names', async () => {
    reader.env['SCALEBUS_DATA_KEY'] = dataKey;
    await reader.node('scalebus node --registry --data data');
    copyFileSync(fixture('node-a'), 'server.pem');
    copyFileSync(fixture('node-a-key'), 'server.key');
    await reader.type(`cat '${fixture('boiler')}' '${fixture('cluster-ca')}' > devices-ca.pem`);
    await reader.save('listener.yaml', reader.block('listener.yaml'));
    await reader.type('scalebus apply -f listener.yaml --wait');
    const listener = await reader.listen("scalebus sub '/device/*/*/message/**'");
    const send = async (name: string, ...ids: string[]): Promise<TLSSocket> => {
      const [cert, key, ca] = [name, `${name}-key`, 'cluster-ca'].map((file) => readFileSync(fixture(file)));
      const socket = connect({ host: '127.0.0.1', port: Number(await reader.local('7002')), cert, key, ca });
      reader.onEnd(() => socket.destroy());
      socket.resume();
      socket.write(ids.map((id) => `boiler/${id}/report {"from":"${name}"}\n`).join(''));
      return socket;
    };
    await once(await send('node-b', 'b2'), 'end');
    await send('boiler', 'b1', 'certified');
    await untilPrinted(listener, /^\/device\/boiler\/certified\//m);
    assert.doesNotMatch(listener.text(), /\/b[12]\//);
    await reader.repeat('scalebus device ls', /boiler\/certified/);
    await reader.type('scalebus device rm boiler/certified');
    const later = await reader.listen("scalebus sub '/device/*/*/message/**'");
    await send('boiler', 'certified');
    await untilPrinted(later, /^\/device\/boiler\/certified\//m);
  });

  it('read the password of an account from a file, and store only its hash', async () => {
    await reader.node('scalebus node --registry --data data --http 127.0.0.1:7780 --mqtt 127.0.0.1:1883');
    await reader.save('anna.txt', 'the password in the file\n');
    await reader.save('account.yaml', readNamedBlock('docs/guide/security.md', 'account.yaml'));
    await reader.type('scalebus apply -f account.yaml --wait');
    const ask = async (password: string): Promise<number> => {
      const headers = { authorization: `Basic ${btoa(`anna:${password}`)}` };
      return (await fetch(await reader.local('http://127.0.0.1:7780/api/devices'), { headers })).status;
    };
    assert.deepEqual([await ask('the password in the file'), await ask('anna.txt')], [200, 401]);
    assert.match(await reader.type("grep -rl 'view' data"), /data/);
    await reader.type("grep -r 'the password in the file' data", 1);
  });
});
