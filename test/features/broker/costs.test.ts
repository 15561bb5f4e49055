import assert from 'node:assert/strict';
import { wan } from '../../../src/cluster/membership/node-profiles.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { type SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { connect, nodes, numbers, otherNode, startBrokers } from './cluster-fixture.ts';

interface Costs {
  readonly writes: number;
  readonly syncs: number;
}

/** What all nodes and clients have done during the work. Each write to a connection is one piece on the simulated network. */
async function count(cluster: SimCluster, work: () => Promise<unknown>): Promise<Costs> {
  const read = (): Costs => ({
    writes: cluster.network.faults.counts.pieces,
    syncs: nodes.reduce((sum, name) => sum + cluster.disk(name).counts.syncs, 0),
  });
  const before = read();
  await work();
  const after = read();
  return { writes: after.writes - before.writes, syncs: after.syncs - before.syncs };
}

/** Three brokers with gateways, and a stream that takes their reports. */
async function startPlant(deviceSlots = 8, options: NodeOptions = {}): Promise<SimBrokers> {
  const brokers = new SimBrokers(1, nodes, { slots: 2 }, { ...withReplication(nodes), ...options });
  brokers.cluster.deviceSlots = deviceSlots;
  const fleet = new SimFleet(brokers.cluster);
  brokers.openDevices = async (node) => {
    await fleet.open(node, true);
    return {
      accept: (client) => fleet.accept(node.name, client),
      findCommandFilter: () => undefined,
      reportUnreceived: () => undefined,
    };
  };
  const { cluster } = await brokers.startAll();
  await cluster.settle(cluster.node('a').streams.define('reports', { topics: ['/device/*/*/message/**'] }));
  await cluster.pass(8000);
  return brokers;
}

/** Devices at the node `b`. A round of their reports takes 0.9 s. */
async function connectMeters(cluster: SimCluster) {
  const clients = numbers(300).map((clientId) => new SimMqttClient(cluster, { clientId, clean: true }));
  for (const client of clients) client.connect('b');
  await cluster.until(() => clients.every(({ state }) => state === 'connected'));
  const report = async (levels: readonly number[], qos: 0 | 1 = 1): Promise<void> => {
    for (const level of levels) {
      for (const client of clients) {
        client.publish(`meter/${client.clientId}/report`, JSON.stringify({ level }), qos);
        await cluster.pass(3);
      }
    }
    await cluster.until(() => clients.every(({ openCount }) => openCount === 0));
  };
  const readLevels = async (): Promise<unknown[]> => {
    const { devices } = cluster.node('a');
    const values = await cluster.settle(Promise.all(clients.map(({ clientId }) => devices.read(`meter/${clientId}`))));
    return [...new Set(values.map(({ properties }) => properties['level']))];
  };
  await report([1]);
  await cluster.pass(3000);
  return { clients, report, readLevels };
}

describe('the writes and syncs of three brokers', function () {
  this.timeout(180_000);

  it('are shared by the reports of many devices, whose latest values survive the loss of their node @slow', async () => {
    const { cluster } = await startPlant();
    const { report, readLevels } = await connectMeters(cluster);
    const costs = await count(cluster, () => report([2, 3, 4]));
    // Two writes are the report and its PUBACK.
    const [writes, syncs] = [costs.writes / 900 - 2, costs.syncs / 900];
    // With a call of their own for the last values, the writes are 3.3. Each beat has about seven reports, and one sync for their log.
    assert.ok(writes < 2 && syncs < 0.7, `${writes} writes and ${syncs} syncs for a report`);
    cluster.kill('b', 'reset');
    await cluster.pass(10_000);
    assert.deepEqual(await readLevels(), [4]);
  });

  it('are shared by a message to a persistent session and the acknowledgements of earlier ones', async () => {
    const brokers = await startBrokers({}, { data: 'data' });
    const { cluster } = brokers;
    const { owner, copy } = brokers.placeOf('reader');
    const reader = await connect(brokers, otherNode(owner, copy), { clientId: 'reader', filters: ['t'] });
    const publisher = await connect(brokers, owner, { clientId: 'publisher', clean: true });
    const { writes, syncs } = await count(cluster, async () => {
      for (const payload of numbers(100)) {
        publisher.publish('t', payload, 1);
        while (!publisher.acknowledged.has(payload)) await cluster.pass(1);
      }
      await cluster.pass(50);
    });
    // If each PUBACK goes to the slot at once, they are 1,333 and 305.
    assert.ok(writes < 1200 && syncs < 260, `${writes} writes and ${syncs} syncs for 100 messages`);
    assert.deepEqual(reader.payloads, numbers(100));
    reader.connect(copy);
    await cluster.pass(1000);
    assert.deepEqual([reader.state, reader.payloads], ['connected', numbers(100)]);
  });

  it('include no sync for a repeated subscription, unless it has changed', async () => {
    const brokers = await startBrokers({}, withReplication(nodes));
    const { cluster } = brokers;
    const reader = await connect(brokers, 'a', { clientId: 'reader', filters: ['t'] });
    await cluster.pass(5000);
    const isSynced: boolean[] = [];
    for (const qos of [2, 1, 1] as const) {
      reader.subscribe(['t'], qos);
      isSynced.push((await count(cluster, () => cluster.pass(50))).syncs > 0);
    }
    assert.deepEqual(isSynced, [false, true, false]);
  });

  it('delay the acknowledgement of a subscriber by at most 20 ms, at any phase of the tick', async () => {
    const brokers = await startBrokers({}, { data: 'data' });
    const { cluster } = brokers;
    const { owner, copy } = brokers.placeOf('reader');
    const reader = await connect(brokers, otherNode(owner, copy), { clientId: 'reader', filters: ['t'] });
    const publisher = await connect(brokers, owner, { clientId: 'publisher', clean: true });
    for (const payload of numbers(5)) {
      await cluster.pass(985);
      publisher.publish('t', payload, 1);
      while (!reader.payloads.includes(payload)) await cluster.pass(1);
      // The way to the slot and its write take some of this time.
      await cluster.pass(35);
      assert.equal((await count(cluster, () => cluster.pass(100))).syncs, 0, `message ${payload}`);
    }
  });
});

describe('the latest values of acknowledged reports, in more slots than are flushed per second', function () {
  this.timeout(180_000);

  it('cost few record writes, are readable immediately, and survive the loss of their node @slow', async () => {
    const { cluster } = await startPlant(256);
    const { report, readLevels } = await connectMeters(cluster);
    // The records are in the state store. The stream and the backup of the values have logs of their own.
    const { names } = cluster.disk('a');
    const readBytes = (): number =>
      names.filePaths
        .filter((path) => path.includes('%24state/'))
        .reduce((sum, path) => sum + names.file(path).size, 0);
    const before = readBytes();
    await report([2, 3, 4, 5, 6]);
    const bytes = (readBytes() - before) / 1500;
    // They are 57. If each record is written after a second, they are 174.
    assert.ok(bytes > 0 && bytes < 100, `${bytes} bytes of records on a disk for a report`);
    assert.deepEqual(await readLevels(), [6]);
    cluster.kill('b', 'reset');
    await cluster.pass(6000);
    assert.deepEqual(await readLevels(), [6]);
  });

  it('are readable after their devices have moved, with or without a disconnect @slow', async () => {
    const { cluster } = await startPlant(128);
    const { clients, report, readLevels } = await connectMeters(cluster);
    await report([2]);
    for (const client of clients.slice(150)) client.drop();
    await cluster.pass(20);
    const moved = clients.map(({ clientId }) => new SimMqttClient(cluster, { clientId, clean: true }));
    for (const client of moved) client.connect('c');
    await cluster.until(() => moved.every(({ state }) => state === 'connected'));
    for (const client of moved) client.publish(`meter/${client.clientId}/report`, '{"other":1}', 1);
    await cluster.pass(300);
    assert.deepEqual(await readLevels(), [2]);
  });

  it('survive the loss of the backup, and then of their node @slow', async () => {
    const brokers = await startPlant(256);
    const { cluster } = brokers;
    const { report, readLevels } = await connectMeters(cluster);
    await report([2]);
    cluster.kill('c', 'reset');
    await brokers.open(['c']);
    await cluster.pass(1000);
    cluster.kill('b', 'reset');
    await cluster.pass(10_000);
    assert.deepEqual(await readLevels(), [2]);
  });

  it('are on disk once every slot has been flushed @slow', async () => {
    const brokers = await startPlant(128);
    const { report, readLevels } = await connectMeters(brokers.cluster);
    await report([2]);
    await brokers.cluster.pass(5000);
    brokers.cluster.failPower();
    await brokers.startAll();
    assert.deepEqual(await readLevels(), [2]);
  });

  it('survive when all nodes stop at the same time @slow', async () => {
    const brokers = await startPlant(128);
    const { cluster } = brokers;
    const { report, readLevels } = await connectMeters(cluster);
    await report([2]);
    await cluster.settle(Promise.all(nodes.map((name) => cluster.stop(name))));
    await brokers.startAll();
    assert.deepEqual(await readLevels(), [2]);
  });

  it('survive when their node is the last one to stop @slow', async () => {
    const brokers = await startPlant(256);
    const { cluster } = brokers;
    const { report, readLevels } = await connectMeters(cluster);
    await report([2]);
    for (const name of ['a', 'c', 'b']) await cluster.settle(cluster.stop(name));
    await brokers.startAll();
    assert.deepEqual(await readLevels(), [2]);
  });

  it('survive when their node dies undetected and its backup stops immediately @slow', async () => {
    // With these options, a silent node stays a member for longer than a stop takes.
    const brokers = await startPlant(256, { profile: wan(), drainMs: 100 });
    const { cluster } = brokers;
    const { report, readLevels } = await connectMeters(cluster);
    await report([2]);
    cluster.kill('b', 'silent');
    await cluster.settle(cluster.stop('c'));
    await brokers.open(['b', 'c']);
    await cluster.pass(10_000);
    assert.deepEqual(await readLevels(), [2]);
  });

  for (const order of ['acb', 'cab']) {
    it(`survive when reports continue while the nodes stop in the order ${order} @slow`, async () => {
      const brokers = await startPlant(128);
      const { cluster } = brokers;
      const { clients } = await connectMeters(cluster);
      const meters = clients.slice(0, 20);
      const stopped = new AbortController();
      const stopOthers = async (): Promise<void> => {
        for (const name of order.slice(0, 2)) await cluster.stop(name);
        stopped.abort();
      };
      const stopping = stopOthers();
      for (let level = 2; !stopped.signal.aborted; level += 1) {
        for (const meter of meters) meter.publish(`meter/${meter.clientId}/report`, JSON.stringify({ level }), 1);
        await cluster.pass(30);
      }
      await cluster.settle(stopping.then(() => cluster.stop('b')));
      await brokers.startAll();
      const findLost = async (): Promise<readonly string[]> => {
        const { devices } = cluster.node('a');
        const read = await cluster.settle(Promise.all(meters.map(({ clientId }) => devices.read(`meter/${clientId}`))));
        return meters.flatMap(({ acknowledged }, at) => {
          const newest = Math.max(...[...acknowledged].map((payload) => Number(/\d+/.exec(payload)?.[0])));
          const level = Number(read[at]?.properties['level']);
          return level >= newest ? [] : `${level} in place of ${newest}`;
        });
      };
      assert.deepEqual(await findLost(), []);
      await cluster.pass(3000);
      cluster.kill('b', 'reset');
      assert.deepEqual(await findLost(), []);
    });
  }

  for (const how of ['reset', 'silent'] as const) {
    for (const moves of [false, true]) {
      it(`stay readable at all times after their node has died (${how})${moves ? ', and they have moved' : ''} @slow`, async () => {
        const { cluster } = await startPlant(256);
        const { clients, report } = await connectMeters(cluster);
        await report([2]);
        cluster.kill('b', how);
        const names = clients.slice(-30).map(({ clientId }) => clientId);
        if (moves) for (const clientId of names) new SimMqttClient(cluster, { clientId, clean: true }).connect('c');
        const reads: Promise<unknown>[] = [];
        for (let step = 0; step < 100; step += 1) {
          const { devices } = cluster.node(step % 2 === 0 ? 'a' : 'c');
          for (const name of names.filter((_, at) => at % 3 === step % 3)) {
            reads.push(devices.read(`meter/${name}`).then(({ properties }) => properties['level']));
          }
          await cluster.pass(100);
        }
        const results = await cluster.settle(Promise.allSettled(reads));
        const levels = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
        assert.ok(levels.length > reads.length / 2, `${levels.length} answers`);
        assert.deepEqual([...new Set(levels)], [2]);
      });
    }
  }

  it('are not returned for a device that was removed after its node died @slow', async () => {
    const { cluster } = await startPlant(256);
    const { clients, report } = await connectMeters(cluster);
    await report([2]);
    cluster.kill('b', 'reset');
    const { devices } = cluster.node('a');
    const removeAndRead = async ({ clientId }: SimMqttClient): Promise<unknown> => {
      await devices.remove(`meter/${clientId}`);
      return (await devices.read(`meter/${clientId}`)).properties['level'];
    };
    const levels = await cluster.settle(Promise.all(clients.slice(-30).map(removeAndRead)));
    assert.deepEqual([...new Set(levels)], [undefined]);
  });

  it('do not delay later values at QoS 0, which have no backup @slow', async () => {
    const { cluster } = await startPlant(128);
    const { report, readLevels } = await connectMeters(cluster);
    await report([2]);
    await report([3], 0);
    await cluster.pass(1500);
    cluster.kill('b', 'reset');
    await cluster.pass(6000);
    assert.deepEqual(await readLevels(), [3]);
  });
});
