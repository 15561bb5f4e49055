import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import type { IConnectPacket } from 'mqtt-packet';
import { readField } from '../../../src/base/errors.ts';
import { createMqttBroker } from '../../../src/features/broker/mqtt-broker.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { loadDeviceProtocol } from '../../../src/features/devices/products/load-protocol.ts';
import { Site } from '../devices/network/listeners/site.ts';
import { connectPacket, RawClient } from './gateway/mqtt-fixture.ts';

type BrokerOptions = NonNullable<Parameters<typeof createMqttBroker>[1]>;

async function startBroker(site: Site, options: BrokerOptions): Promise<unknown[]> {
  const audit: unknown[] = [];
  site.node('a').bus.subscribe('/audit/console', ({ value }) => void audit.push(value));
  await site.load(createMqttBroker(site.node('a'), { listen: 'mqtt://a:1883', slots: 4, ...options }).start());
  await site.pass(3000);
  return audit;
}

async function isAdmitted(site: Site, clientId: string, login: Partial<IConnectPacket>): Promise<boolean> {
  const client = new SimMqttClient(site, { clean: true, ...login, clientId });
  client.connect('a');
  await site.pass(300);
  return client.state === 'connected';
}

const countWrong = (audit: readonly unknown[]): number =>
  audit.filter((entry) => readField(entry, 'result') === 'unauthorized').length;

describe('wrong secrets at a broker', function suite() {
  this.timeout(60_000);

  it('are rate-limited for a JetLinks device, whose user name changes, while its neighbours are admitted', async () => {
    const site = await Site.open();
    await site.deploy('{ kind: product, name: lamp, login: jetlinks }');
    const audit = await startBroker(site, { logins: [{ kind: 'jetlinks' }] });
    const secrets = { secureId: 'id', secureKey: 'right' };
    for (const id of ['l1', 'l2']) await site.load(site.node('a').devices.put(`lamp/${id}`, { secrets }));
    const logIn = (id: string, key: string): Promise<boolean> => {
      const username = `id|${Math.floor(site.simulator.wallMs())}`;
      const password = Buffer.from(createHash('md5').update(`${username}|${key}`).digest('hex'));
      return isAdmitted(site, id, { username, password });
    };
    for (let guess = 0; guess < 30; guess += 1) await logIn('l1', `guess ${guess}`);
    assert.deepEqual([countWrong(audit), await logIn('l1', 'right'), await logIn('l2', 'right')], [20, false, true]);
    await site.pass(60_000);
    assert.equal(await logIn('l1', 'right'), true);
  });

  it('make the correct password get a closed connection instead of a refusal, so that its client retries', async () => {
    const site = await Site.open();
    await site.deploy('{ kind: account, name: ann, key: the right password }');
    await startBroker(site, { logins: [{ kind: 'accounts' }] });
    const answerTo = async (password: string): Promise<unknown> => {
      const dial = site.network.machine('clients').connections.dial({ host: 'a', port: 1883 }, { timeoutMs: 500 });
      const client = new RawClient(site.simulator, await site.settle(dial), 5);
      client.send(
        connectPacket({ protocolVersion: 5, clientId: '', username: 'ann', password: Buffer.from(password) }),
      );
      await site.until(() => client.closed || client.packets.length > 0);
      return client.take();
    };
    for (let guess = 0; guess < 20; guess += 1) assert.deepEqual(await answerTo(`guess ${guess}`), ['connack 0x86']);
    assert.deepEqual(await answerTo('the right password'), []);
  });

  it('are rate-limited for a query that uses only the client id', async () => {
    const site = await Site.open();
    let queries = 0;
    const database = async (): Promise<readonly unknown[]> => {
      queries += 1;
      return [{ password_hash: 'right' }];
    };
    const query = 'select password_hash from clients where id = ${clientid}';
    await startBroker(site, { logins: [{ kind: 'sql', database, query, hash: 'plain' }] });
    for (let guess = 0; guess < 30; guess += 1) {
      await isAdmitted(site, 'c1', { username: `user ${guess}`, password: Buffer.from(`guess ${guess}`) });
    }
    assert.equal(queries, 20);
  });

  it('under other names do not lock out the client id of an account', async () => {
    const key = 'the key of anna, long enough';
    const site = await Site.openWith({ accounts: { anna: { key, subscribe: ['/**'] } } });
    await startBroker(site, { logins: [{ kind: 'accounts' }] });
    for (let guess = 0; guess < 30; guess += 1) {
      await isAdmitted(site, 'c1', { username: `user ${guess}`, password: Buffer.from(`guess ${guess}`) });
    }
    assert.equal(await isAdmitted(site, 'c1', { username: 'anna', password: Buffer.from(key) }), true);
  });

  it('leave no ThingsBoard token in the log or the audit log, only the name of an account', async () => {
    const lines: unknown[] = [];
    const note = (...line: unknown[]): void => void lines.push(line);
    const logger = { debug: note, info: note, warn: note, error: note };
    const site = await Site.openWith({ logger, accounts: { anna: { key: 'the key of anna, long enough' } } });
    const devices = { protocol: await loadDeviceProtocol('thingsboard') };
    const audit = await startBroker(site, { devices, logins: [{ kind: 'thingsboard' }, { kind: 'accounts' }] });
    await site.load(site.node('a').devices.put('lamp/l1', { secrets: { accessToken: 'TOKEN1' }, disabled: true }));
    await site.load(site.node('a').devices.put('lamp/l2', { secrets: { accessToken: 'TOKEN2' } }));
    await site.pass(3000);
    await isAdmitted(site, 'c1', { username: 'TOKEN1', password: Buffer.of() });
    await isAdmitted(site, 'c2', { username: 'anna', password: Buffer.from('wrong') });
    for (let guess = 0; guess < 7; guess += 1) {
      await isAdmitted(site, 'c3', { username: 'TOKEN2', password: Buffer.from(`dummy ${guess}`) });
    }
    assert.doesNotMatch(JSON.stringify([audit, lines]), /TOKEN/);
    const entries = audit.map((entry) => `${String(readField(entry, 'user'))}:${String(readField(entry, 'result'))}`);
    assert.deepEqual([...new Set(entries)], [':unauthorized', 'anna:unauthorized', ':overloaded']);
  });
});
