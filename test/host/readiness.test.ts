import assert from 'node:assert/strict';
import { after } from '../../src/base/clock.ts';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../testing/scenarios/broker/sim-mqtt-client.ts';
import { healthOf } from '../../src/host/node-health.ts';
import { readinessOf } from '../../src/host/readiness.ts';
import { healthyDisk } from '../../src/testing/sim-disk.ts';
import { type SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';
import { fillDisk } from '../testing/fill-disk.ts';
import { connect, cutOff, nodes, startBrokers } from '../features/broker/cluster-fixture.ts';

const options = withReplication(nodes);

function reasonOf(cluster: SimCluster, name: string): string {
  const readiness = readinessOf(cluster.node(name));
  return readiness.isReady ? 'ready' : readiness.reason;
}

/** The reasons that these nodes have given while the work ran. */
async function watch(cluster: SimCluster, names: readonly string[], work: () => Promise<unknown>): Promise<string[]> {
  const reasons = new Set<string>();
  const { simulator } = cluster;
  let cancel: (() => void) | undefined;
  const probe = (): void => {
    for (const name of names) reasons.add(reasonOf(cluster, name));
    cancel = simulator.setTimer(after(simulator.now(), 100), probe);
  };
  probe();
  await work();
  cancel?.();
  return [...reasons];
}

describe('the readiness of a node', function readiness() {
  this.timeout(120_000);

  it('is lost within 15 s after it is cut off from the majority, and its waiting publishers are disconnected', async () => {
    const brokers = await startBrokers({}, options);
    const { cluster } = brokers;
    await cluster.settle(cluster.node('b').streams.define('all', { topics: ['/**'] }));
    const publisher = await connect(brokers, 'a', { clientId: 'p', clean: true });
    const idle = await connect(brokers, 'a', { clientId: 'i', clean: true });
    const ofMajority = await watch(cluster, ['b', 'c'], async () => {
      cluster.network.faults.partition(['a'], ['b', 'c']);
      publisher.publish('t', 'alone', 1);
      await cluster.pass(15_000);
      assert.match(reasonOf(cluster, 'a'), /^registry: /);
      assert.deepEqual([publisher.state, publisher.acknowledged.size, idle.state], ['away', 0, 'connected']);
      cluster.network.faults.heal();
      await cluster.until(() => reasonOf(cluster, 'a') === 'ready');
      await brokers.untilStable();
    });
    assert.deepEqual(ofMajority, ['ready']);
    await connect(brokers, 'a', publisher);
  });

  it('lasts while each other node in turn restarts, and while each is killed @slow', async () => {
    const brokers = await startBrokers({}, options);
    const { cluster } = brokers;
    for (const how of ['stop', 'kill']) {
      for (const name of nodes) {
        const others = nodes.filter((other) => other !== name);
        const reasons = await watch(cluster, others, async () => {
          if (how === 'stop') await cluster.settle(cluster.stop(name));
          else cluster.kill(name, 'silent');
          await cluster.pass(15_000);
          await brokers.startAll();
          await cluster.until(() => reasonOf(cluster, name) === 'ready');
        });
        assert.deepEqual(reasons, ['ready'], `${how} ${name}`);
      }
    }
  });

  it('is reached when nodes start one by one, although the first is not ready alone @slow', async () => {
    const brokers = new SimBrokers(1, nodes, {}, options);
    const { cluster } = brokers;
    await brokers.open(['a']);
    assert.notEqual(reasonOf(cluster, 'a'), 'ready');
    await brokers.open(['b']);
    await brokers.start(['c']);
    await cluster.until(() => nodes.every((name) => reasonOf(cluster, name) === 'ready'));
    await connect(brokers, 'a', { clientId: 'me' });
  });

  it('is lost when its strict sessions have no second disk, although the registry responds @slow', async () => {
    const brokers = new SimBrokers(1, nodes, {}, { ...withReplication(['a']), copies: 2 });
    const { cluster } = brokers;
    await Promise.all([brokers.open(['a', 'b']), cluster.start('c')]);
    await cluster.until(() => reasonOf(cluster, 'a') === 'ready');
    await connect(brokers, 'a', { clientId: 'early' });
    cluster.kill('b', 'reset');
    await cluster.pass(15_000);
    const late = new SimMqttClient(cluster, { clientId: 'late' });
    late.connect('a');
    await cluster.pass(11_000);
    assert.deepEqual([late.state, reasonOf(cluster, 'c')], ['away', 'ready']);
    assert.match(reasonOf(cluster, 'a'), /^mqtt broker: .* too few nodes with a data directory are running$/);
    await brokers.open(['b']);
    await cluster.until(() => reasonOf(cluster, 'a') === 'ready');
  });

  it('lasts in a partition of nodes without data, because the node continues alone @slow', async () => {
    const brokers = await startBrokers({}, {});
    const reasons = await watch(brokers.cluster, nodes, async () => {
      await cutOff(brokers, 'a');
      await brokers.cluster.pass(20_000);
    });
    assert.deepEqual(reasons, ['ready']);
    await connect(brokers, 'a', { clientId: 'me', clean: true });
  });
});

describe('the readiness of a broker with full disks', () => {
  const cases = [
    { setup: 'replication', options, names: nodes, full: ['a'], admits: true },
    { setup: 'replication', options, names: nodes, full: ['a', 'b'], admits: false },
    { setup: 'replication', options, names: nodes, full: nodes, admits: false },
    { setup: 'no replication', options: { data: '/data' }, names: nodes, full: ['a', 'b'], admits: true },
    { setup: 'no replication', options: { data: '/data' }, names: nodes, full: nodes, admits: false },
    { setup: 'one node', options: { data: '/data' }, names: ['a'], full: ['a'], admits: false },
  ];
  for (const { setup, names, full, admits, ...settings } of cases) {
    it(`agrees with what clients find, with ${setup} and no space on ${full.join(', ')} @slow`, async () => {
      const brokers = await new SimBrokers(1, names, {}, settings.options).startAll();
      const { cluster } = brokers;
      await cluster.pass(6000);
      // With this much data, the last percent of a disk is enough for the registry to keep working.
      const stream = await cluster.settle(cluster.node('a').streams.define('pictures'));
      for (let count = 0; count < 6; count += 1) await cluster.settle(stream.append(new Uint8Array(500_000)));
      for (const name of full) fillDisk(cluster, name);
      await cluster.pass(6000);
      const clients = names.map((name) => new SimMqttClient(cluster, { clientId: name }));
      for (const [index, name] of names.entries()) clients[index]?.connect(name);
      await cluster.pass(9500);
      for (const [index, name] of names.entries()) {
        assert.equal(clients[index]?.state === 'connected', admits);
        const cause = `admits no client, because sessions cannot be stored on ${full.join(', ')}, `;
        assert.match(reasonOf(cluster, name), admits ? /^ready$/ : new RegExp(`^mqtt broker: it ${cause}`));
        const warnings = healthOf(cluster.node(name)).listAllWarnings();
        assert.equal(
          warnings.some(({ message }) => message.includes(cause)),
          !admits,
        );
      }
      for (const name of full) Object.assign(cluster.disk(name).faults, healthyDisk());
      await cluster.until(() => names.every((name) => reasonOf(cluster, name) === 'ready'));
      await connect(brokers, 'a', { clientId: 'later' });
    });
  }

  it('lasts while the disks are only slow, and clients keep connecting @slow', async () => {
    const brokers = await startBrokers({}, options);
    const { cluster } = brokers;
    for (const name of nodes) cluster.disk(name).faults.delayMaxMs = 400;
    const reasons = await watch(cluster, nodes, async () => {
      for (let count = 0; count < 200; count += 1) {
        new SimMqttClient(cluster, { clientId: `client ${count}` }).connect('a');
        await cluster.pass(100);
      }
    });
    assert.deepEqual(reasons, ['ready']);
  });
});
