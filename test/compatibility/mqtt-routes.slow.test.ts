/** Brokers of earlier releases know neither the hashes in a route nor the search for retained messages. */
import assert from 'node:assert/strict';
import mqtt from 'mqtt';
import * as today from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, quiet } from './product.ts';

const release = '5702b6459';

describe(`MQTT brokers of today and of ${release} in one cluster`, function mixed() {
  this.timeout(180_000);
  const stops: (() => unknown)[] = [];
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  it('deliver retained and live messages to persistent sessions, whichever of them has the slot', async function run() {
    needRelease(this, release);
    const earlier = await loadPackage(buildRelease(release));
    const options = { port: 0, joinTimeoutMs, label: drawLabel(), logger: quiet };
    const node = today.createNode({ ...options, name: 'new', seeds: [] });
    stops.push(() => node.stop());
    await node.start();
    const old = earlier.createNode({ ...options, name: 'old', seeds: [node.address] });
    stops.push(() => old.stop());
    await old.start();
    const settings = { listen: '127.0.0.1:0', slots: 4 };
    const brokers = [today.createMqttBroker(node, settings), earlier.createMqttBroker(old, settings)];
    for (const broker of brokers) await broker.start();
    const connect = async (at: number, clientId: string): Promise<mqtt.MqttClient> => {
      const url = brokers[at % 2]?.urls[0] ?? '';
      const client = await mqtt.connectAsync(url, { clientId, clean: false, reconnectPeriod: 0 });
      stops.push(() => client.endAsync(true));
      return client;
    };
    const senders = [await connect(0, 'new sender'), await connect(1, 'old sender')];
    const ids = Array.from({ length: 100 }, (_, id) => id);
    for (const id of ids) await senders[id % 2]?.publishAsync(`cmd/${id}/config`, 'retained', { qos: 1, retain: true });
    await eventually('both brokers own slots', () => brokers.every((broker) => broker.stats().retained > 0));
    for (const id of ids) {
      const device = await connect(id >> 1, `device-${id}`);
      // A slot that moves may repeat a message.
      const payloads = new Set<string>();
      device.on('message', (_topic, payload) => void payloads.add(payload.toString()));
      await device.subscribeAsync(`cmd/${id}/#`, { qos: 1 });
      for (const [at, sender] of senders.entries()) await sender.publishAsync(`cmd/${id}/set`, `${at}`, { qos: 1 });
      await eventually(`device ${id} has its messages`, () => payloads.size >= 3);
      assert.deepEqual([...payloads].toSorted(), ['0', '1', 'retained']);
    }
  });
});
