import assert from 'node:assert/strict';
import { SimBrokers } from '../../../testing/scenarios/broker/sim-brokers.ts';
import { drain } from '../../../../src/host/operations-service/drain.ts';
import { readinessOf } from '../../../../src/host/readiness.ts';
import { codes } from '../../../../src/io/mqtt/machine/reason-codes.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import { connect, nodes } from '../cluster-fixture.ts';
import { RoamingFleet } from './roaming-fleet.ts';

describe('a node that stops with many MQTT clients @slow', function () {
  this.timeout(360_000);

  it('moves them as fast as the others admit them, and its restart disconnects none of them again', async () => {
    const fleet = await new RoamingFleet(
      new SimBrokers(1, nodes, { moveClientsMs: 20_000 }, withReplication(nodes)),
    ).start(1500);
    const { brokers } = fleet;
    fleet.loginMs = 20;
    const tookMs = await fleet.measure(brokers.cluster.stop('a'));
    await brokers.start(['a']);
    await brokers.cluster.pass(10_000);
    assert.ok(tookMs < 25_000 && fleet.longestAwayMs < 10_000, `took ${tookMs} ms, away ${fleet.longestAwayMs} ms`);
    assert.equal(brokers.broker('b').counters.connected + brokers.broker('c').counters.connected, 1500);
  });

  it('waits for slow nodes if it is drained, and is not ready meanwhile', async () => {
    const fleet = await new RoamingFleet().start(1500);
    const { cluster } = fleet.brokers;
    fleet.loginMs = 40;
    const drained = drain(cluster.node('a'), { waitMs: 300_000 });
    await cluster.pass(21_000);
    assert.deepEqual([cluster.node('a').state, readinessOf(cluster.node('a')).isReady], ['running', false]);
    await fleet.measure(drained.then(() => cluster.stop('a')));
    await fleet.untilConnected();
    assert.deepEqual([fleet.timeouts, fleet.longestAwayMs < 10_000], [0, true]);
  });

  it('keeps running if another voter fails while its clients move', async () => {
    const fleet = await new RoamingFleet(new SimBrokers(1, nodes, {}, withReplication(nodes))).start(800);
    const { cluster } = fleet.brokers;
    const drained = assert.rejects(drain(cluster.node('a'), { waitMs: 30_000 }), /a keeps running/);
    await cluster.until(() => fleet.brokers.broker('a').clients.size < 800);
    cluster.kill('c', 'reset');
    await cluster.settle(drained);
    assert.equal(cluster.node('a').state, 'running');
  });

  it('respects moveClients if the others admit nobody, even after a drain has started', async () => {
    const fleet = await new RoamingFleet(new SimBrokers(1, nodes, { moveClientsMs: 3000 })).start(1000);
    const { cluster } = fleet.brokers;
    fleet.loginMs = 60_000;
    const drained = drain(cluster.node('a'), { waitMs: 300_000 });
    await cluster.pass(8000);
    assert.ok(fleet.brokers.broker('a').clients.size > 300);
    assert.ok((await fleet.measure(Promise.all([drained, cluster.stop('a')]))) < 6000);
  });

  it('does not wait if all nodes stop', async () => {
    const { brokers } = await new RoamingFleet(new SimBrokers(1, nodes, { moveClientsMs: 20_000 })).start(800);
    const { cluster } = brokers;
    const stopped = Promise.all(nodes.map((name) => cluster.stop(name)));
    await cluster.pass(3000);
    assert.equal(brokers.broker('a').clients.size, 0);
    await cluster.settle(stopped);
  });
});

describe('a broker that stops while no other one runs', () => {
  it('sends no DISCONNECT, after which old versions of libmosquitto would not return', async () => {
    const brokers = await new SimBrokers(1, ['a']).startAll();
    const client = await connect(brokers, 'a', { clientId: 'c' });
    await brokers.cluster.settle(brokers.cluster.stop('a'));
    await brokers.cluster.until(() => client.state === 'away');
    assert.equal(client.lastDisconnect, undefined);
  });
});

describe('a client that connects like libmosquitto', () => {
  const libmosquitto = { clientId: 'libmosquitto', properties: { receiveMaximum: 20 } };

  it('is moved without the referral that other clients get', async () => {
    const brokers = await new SimBrokers(1, ['a', 'b']).startAll();
    const clients = [
      await connect(brokers, 'a', libmosquitto),
      await connect(brokers, 'a', { clientId: 'other', properties: { receiveMaximum: 21 } }),
    ];
    await brokers.cluster.settle(brokers.cluster.stop('a'));
    await brokers.cluster.until(() => clients.every(({ state }) => state === 'away'));
    assert.deepEqual(
      clients.map(({ lastDisconnect }) => lastDisconnect?.reasonCode),
      [undefined, codes.useAnotherServer],
    );
  });

  for (const [name, getsDisconnect] of [
    ['busy', false],
    ['unspecified', false],
    ['keepAlive', false],
    ['takenOver', true],
    ['notAuthorized', true],
  ] as const) {
    it(`gets ${getsDisconnect ? 'a' : 'no'} DISCONNECT for the reason ${name}`, async () => {
      const brokers = await new SimBrokers(1, ['a']).startAll();
      const client = await connect(brokers, 'a', libmosquitto);
      for (const connected of brokers.broker('a').clients) connected.close(codes[name], 'a test closes it');
      await brokers.cluster.until(() => client.state === 'away');
      assert.equal(client.lastDisconnect?.reasonCode, getsDisconnect ? codes[name] : undefined);
    });
  }
});
