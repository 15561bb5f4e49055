import assert from 'node:assert/strict';
import { LiveAccess } from '../../../../src/cluster/access/live-access.ts';
import { resolveAccess } from '../../../../src/cluster/access/options.ts';
import { SimBrokers } from '../../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { deviceRevocationsOf, loadDevices } from '../../../../src/features/devices/api/directory.ts';
import { holderContract } from '../../../../src/features/devices/directory/holders.ts';
import type { NodeOptions } from '../../../../src/index.ts';

async function start(names: readonly string[], options: NodeOptions = {}) {
  const brokers = new SimBrokers(1, names, {}, options);
  const { cluster } = brokers;
  brokers.openLogins = (node, revocations) => {
    for (const source of [deviceRevocationsOf(node), node.parts.access.revocations]) {
      source.listen((user, revocation) => revocations.revoke(user, revocation));
    }
    return [() => ({ kind: 'admitted' })];
  };
  await brokers.startAll();
  const connect = async (client: SimMqttClient, node: string): Promise<SimMqttClient> => {
    client.connect(node);
    await cluster.until(() => client.state === 'connected');
    await cluster.pass(50);
    return client;
  };
  const logIn = (clientId: string, username: string, node = 'a'): Promise<SimMqttClient> =>
    connect(new SimMqttClient(cluster, { clientId, username, filters: ['news'] }), node);
  const publish = async (client: SimMqttClient, topic: string, payload: string): Promise<void> => {
    client.publish(topic, payload, 1);
    await cluster.until(() => client.acknowledged.has(payload));
  };
  /** What each client gets when it comes back. */
  const collect = async (...clients: readonly SimMqttClient[]): Promise<readonly (readonly string[])[]> => {
    await cluster.pass(2000);
    for (const client of clients) await connect(client, 'a');
    return clients.map(({ payloads }) => payloads);
  };
  return { brokers, cluster, connect, logIn, publish, collect };
}

describe("the revocation of a device's logins, when a node learns of it late", () => {
  async function startLate() {
    const all = await start(['a']);
    const { cluster, logIn } = all;
    const node = cluster.node('a');
    const { host } = await cluster.settle(loadDevices(node));
    const old = await logIn('old', 'p/d');
    old.drop();
    const atMs = node.parts.clock.wallMs();
    await cluster.pass(1500);
    const hear = (reason: 'has a new secret' | 'was removed', sentMs: number = atMs): Promise<void> =>
      cluster.settle(node.rpc.client(holderContract).revoke({ name: 'p/d', reason, atMs: sentMs }, { node: 'a' }));
    return { ...all, node, host, old, hear };
  }

  it('ends earlier sessions, and keeps those of later logins with their messages', async () => {
    const { logIn, publish, collect, old, hear, cluster } = await startLate();
    const [away, present] = [await logIn('away', 'p/d'), await logIn('present', 'p/d')];
    away.drop();
    present.acknowledges = false;
    await publish(await logIn('writer', 'other'), 'news', 'kept');
    await hear('has a new secret');
    await cluster.until(() => present.state === 'away');
    assert.deepEqual(await collect(old, away, present), [[], ['kept'], ['kept', 'kept']]);
  });

  it('keeps the delayed messages of a later login', async () => {
    const { logIn, publish, hear, cluster } = await startLate();
    const reader = await logIn('reader', 'other');
    await publish(await logIn('new', 'p/d'), '$delayed/2/news', 'kept');
    await hear('has a new secret');
    await cluster.pass(3000);
    assert.deepEqual(reader.payloads, ['kept']);
  });

  it('keeps the pending values of a new device with the same name', async () => {
    const { node, host, hear, cluster } = await startLate();
    await cluster.settle(node.devices.put('p/d'));
    host.localDevices.storeValues('p/d', node.parts.clock.wallMs(), { level: 1 }, false);
    await hear('was removed');
    await cluster.pass(3000);
    assert.deepEqual((await cluster.settle(node.devices.read('p/d'))).properties, { level: 1 });
  });

  it('compares no clocks if it arrives in time', async () => {
    const { node, logIn, publish, collect, hear } = await startLate();
    const writer = await logIn('writer', 'other');
    const thief = await logIn('thief', 'p/d');
    thief.drop();
    await publish(writer, 'news', 'secret');
    await hear('has a new secret', node.parts.clock.wallMs() - 300);
    assert.deepEqual(await collect(thief), [[]]);
  });
});

describe('the deletion of an account, when a node learns of it late', () => {
  it('ends all sessions that this node admitted before it knew', async () => {
    const { cluster, logIn, publish, collect } = await start(['a']);
    const { clock, access } = cluster.node('a').parts;
    const late = { atMs: clock.wallMs() - 1000, isCheckedHere: true };
    const [own, writer] = [await logIn('own', 'fleet'), await logIn('writer', 'other')];
    own.drop();
    await publish(writer, 'news', 'secret');
    access.revocations.revoke('fleet', { why: 'its account was deleted', keepsSessions: false, late });
    assert.deepEqual(await collect(own), [[]]);
  });

  it('keeps the sessions that have since started on another node @slow', async () => {
    const options = { data: '/data', registry: { voters: ['a:7700'] } };
    const { brokers, cluster, logIn, publish, collect } = await start(['a', 'b', 'c'], options);
    const { resources } = cluster.node('a');
    const account = [{ file: 'fleet.yaml', text: `kind: account\nname: fleet\nkey: ${'k'.repeat(32)}` }];
    await cluster.settle(resources.wait((await cluster.settle(resources.apply(account))).revision));
    const ids = Array.from({ length: 60 }, (_, index) => `client ${index}`);
    const isFarFromA = (id: string): boolean => Object.values(brokers.placeOf(id)).join() === 'b,c';
    const [oldId = '', newId = ''] = ids.filter(isFarFromA);
    const [old, writer] = [await logIn(oldId, 'fleet', 'c'), await logIn('writer', 'other', 'c')];
    old.drop();
    cluster.network.faults.setEdge('a', 'b', { delayMinMs: 800, delayMaxMs: 800 });
    await cluster.settle(resources.delete(['account/fleet']));
    await cluster.pass(100);
    await cluster.settle(resources.apply(account));
    await cluster.pass(100);
    const later = await logIn(newId, 'fleet', 'c');
    later.drop();
    await publish(writer, 'news', 'kept');
    await cluster.pass(1000);
    cluster.network.faults.clearEdges();
    assert.deepEqual(await collect(old, later), [[], ['kept']]);
  });
});

describe('an account that loses a permission while a node is down', () => {
  async function startNarrowed() {
    const all = await start(['a', 'b']);
    const { brokers, cluster, logIn } = all;
    const allow = (node: string, subscribe: string[]): void => {
      const fleet = { key: new Uint8Array(32), subscribe };
      const { access } = cluster.node(node).parts;
      assert.ok(access instanceof LiveAccess);
      access.set('fleet', resolveAccess({ fleet }, {}, { hash: (bytes) => bytes }));
    };
    allow('a', ['/mqtt/news']);
    const ids = Array.from({ length: 20 }, (_, index) => `client ${index}`);
    const createClient = (clientId: string, username: string, willDelayInterval: number): SimMqttClient => {
      const will = { topic: 'news', payload: Buffer.from(username), properties: { willDelayInterval } };
      return new SimMqttClient(cluster, { clientId, username, will, filters: ['news'] });
    };
    const clients = ['a', 'b'].map((owner, index) =>
      createClient(ids.find((id) => brokers.placeOf(id).owner === owner) ?? '', 'fleet', index),
    );
    for (const client of [...clients, createClient('other', 'other', 0)]) await all.connect(client, 'b');
    const reader = await logIn('reader', 'other');
    cluster.kill('b', 'reset');
    allow('a', []);
    await cluster.pass(15_000);
    /** The node starts with these rights, and so sees no change. */
    const countSessionsAfterRestart = async (subscribe: string[]): Promise<number> => {
      await brokers.startAll();
      allow('b', subscribe);
      await cluster.pass(32_000);
      return brokers.broker('a').counters.sessions + brokers.broker('b').counters.sessions;
    };
    return { reader, countSessionsAfterRestart };
  }

  it('publishes no will of the clients of that node @slow', async () => {
    assert.deepEqual((await startNarrowed()).reader.payloads, ['other']);
  });

  it('also loses the refused sessions that move back to that node @slow', async () => {
    assert.equal(await (await startNarrowed()).countSessionsAfterRestart([]), 2);
  });

  it('loses no session because of the outdated permissions on that node @slow', async () => {
    assert.equal(await (await startNarrowed()).countSessionsAfterRestart(['/old']), 3);
  });
});
