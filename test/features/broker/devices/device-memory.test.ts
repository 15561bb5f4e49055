import assert from 'node:assert/strict';
import { queryObjects } from 'node:v8';
import { SimBrokers } from '../../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';

const deviceCount = 300;

/** A `Map` or `Set` takes 150 to 180 bytes also when it is empty, and a closure 56. */
function countLive(): readonly [tables: number, closures: number] {
  const count = (kind: typeof Map | typeof Set | typeof Function): number => queryObjects(kind, { format: 'count' });
  return [count(Map) + count(Set), count(Function)];
}

describe('a device that has subscribed and reported', () => {
  it('holds few tables and closures in memory @slow', async () => {
    const brokers = new SimBrokers(1, ['a'], { slots: 2 });
    const { cluster } = brokers;
    const fleet = new SimFleet(cluster);
    brokers.openDevices = async (node) => {
      await fleet.open(node, true);
      return {
        accept: (client) => fleet.accept(node.name, client),
        findCommandFilter: () => undefined,
        reportUnreceived: () => undefined,
      };
    };
    await brokers.startAll();
    const join = async (first: number): Promise<void> => {
      const clients = Array.from({ length: deviceCount }, (_, at) => {
        const clientId = `b${first + at}`;
        return new SimMqttClient(cluster, { clientId, clean: true, filters: [`boiler/${clientId}/command/#`] });
      });
      for (const client of clients) client.connect('a');
      await cluster.until(() => clients.every(({ state }) => state === 'connected'));
      for (const client of clients) client.publish(`boiler/${client.clientId}/report`, '{"temperature":20}', 1);
      await cluster.pass(10_000);
    };
    await join(0);
    const before = countLive();
    await join(deviceCount);
    const [tables = NaN, closures = NaN] = countLive().map((now, at) => (now - (before[at] ?? 0)) / deviceCount);
    assert.equal((await cluster.settle(cluster.node('a').devices.count())).online, 2 * deviceCount);
    // They are 3.6 and 33, with those of the simulated client and its connection.
    assert.ok(tables < 4 && closures < 34, `${tables} tables and ${closures} closures for a device`);
  });
});
