import assert from 'node:assert/strict';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { createTimedProtocol, SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { BusyMachine } from './busy-machine.ts';
import { findLeader, names, watchLosses } from './survivors.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

const reportMs = 4;
/** Reports that a node can decode in a second. Storing them takes a part of that time. */
const capacity = 1000 / reportMs;
const devicesPerNode = 25;

/** Brokers with a stream of all reports. The devices of the registry's leader go away with it. */
async function startPlant(deviceSlots: number) {
  const brokers = new SimBrokers(1, names, {}, withReplication(names));
  const { cluster } = brokers;
  const machines = new Map(names.map((name) => [name, new BusyMachine(cluster, name)]));
  cluster.deviceSlots = deviceSlots;
  brokers.openDevices = async (node) => {
    const protocol = createTimedProtocol();
    const fleet = new SimFleet(cluster, {
      ...protocol,
      decode: (message, client) => {
        machines.get(node.name)?.spend(reportMs);
        return protocol.decode(message, client);
      },
    });
    await fleet.open(node, true);
    return {
      accept: (client) => fleet.accept(node.name, client),
      findCommandFilter: () => undefined,
      reportUnreceived: () => undefined,
    };
  };
  await brokers.startAll();
  const leader = await findLeader(cluster);
  await cluster.settle(cluster.node(leader).streams.define('reports', { topics: ['/device/meter/*/message/**'] }));
  const devices = names.flatMap((name) =>
    Array.from({ length: devicesPerNode }, (_, index) => {
      const device = new SimMqttClient(cluster, { clientId: `${name}${index}`, protocolVersion: 4 });
      device.connect(name);
      return device;
    }),
  );
  const findLosses = await watchLosses(cluster);
  const staying = devices.filter(({ node }) => node !== leader);
  const countAcknowledged = (): number => staying.reduce((sum, { acknowledged }) => sum + acknowledged.size, 0);
  let sent = 0;
  /** Sends `load` times the capacity. Returns the share of the survivors' capacity that was acknowledged meanwhile. */
  const report = async (load: number, seconds: number): Promise<number> => {
    const before = countAcknowledged();
    for (let round = 0; round < (seconds * load * capacity) / devicesPerNode; round += 1) {
      // A device has no memory for more reports.
      for (const device of devices.filter(({ openCount }) => openCount < 100)) {
        device.publish(`meter/${device.clientId}/report`, JSON.stringify({ n: (sent += 1) }), 1);
      }
      await cluster.pass((1000 * devicesPerNode) / load / capacity);
    }
    return (countAcknowledged() - before) / seconds / capacity / 2;
  };
  for (const machine of machines.values()) machine.byteCostMs = 0.002;
  return { cluster, leader, staying, report, findLosses };
}

describe('three nodes that lose the leader of the registry', function () {
  this.timeout(360_000);

  it('keep acknowledging reports at ten times their capacity, and recover when the load falls @slow', async () => {
    const { cluster, leader, staying, report, findLosses } = await startPlant(8);
    const shares = [await report(10, 5)];
    cluster.kill(leader, 'silent');
    shares.push(await report(10, 12), await report(10, 5));
    assert.deepEqual(findLosses(leader), []);
    await cluster.until(() => staying.every(({ openCount }) => openCount === 0), 70_000);
    assert.ok((await report(0.5, 3)) >= 0.45);
    assert.deepEqual(findLosses(leader), []);
    assert.ok(staying.every(({ state }) => state === 'connected'));
    assert.ok(
      shares.every((share) => share >= 0.5),
      `${shares.join(', ')} of the capacity`,
    );
  });

  it('repair a thousand slots, and catch up with their reports within seconds @slow', async () => {
    const { cluster, leader, report, findLosses } = await startPlant(1024);
    await report(0.5, 3);
    cluster.kill(leader, 'reset');
    const placements = await cluster.settle(
      Promise.all(cluster.running.map((name) => placementOf(cluster.node(name)))),
    );
    const countRepaired = (): number =>
      placements
        .flatMap((one) => one.info())
        .filter(({ role }) => role === 'devices')
        .reduce((sum, { owned, incomplete }) => sum + owned - incomplete, 0);
    assert.ok((await report(0.5, 5)) >= 0.3);
    await report(0.5, 2);
    assert.equal(countRepaired(), 1024);
    assert.deepEqual(findLosses(leader), []);
  });
});
