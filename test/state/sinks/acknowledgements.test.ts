import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { clusterAlarms } from '../../../src/features/rules/cluster/cluster-alarms.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { key, TenantSite } from '../../cluster/access/tenant-site.ts';

const reports = '/device/boiler/*/message/property/report';
const documents = [
  '{ kind: history, name: all }',
  `{ kind: stream, name: s, topics: ['${reports}'] }`,
  `{ kind: rule, name: hot, from: '${reports.replace('*', '{id}')}', each: id, alarm: { raise: value.properties.t > 80 } }`,
];

describe('the guarantees of an acknowledgement', function () {
  this.timeout(180_000);
  let site: TenantSite;

  it('a read on any node shows the report immediately in the stream, alarm, latest value and history @slow', async () => {
    await start();
    const { plant } = site;
    const fromMs = plant.simulator.wallMs();
    const client = await site.connect('root', 'b1', {}, 'b:1883');
    const sent: number[] = [];
    for (const [at, name] of ['a', 'b', 'c', 'c', 'a', 'b'].entries()) {
      const t = (at % 2 === 0 ? 90 : 20) + at;
      client.send({ ...toReport(sent.push(t), t), qos: 1 });
      await plant.until(() => client.packets.some(({ cmd }) => cmd === 'puback'));
      assert.deepEqual(client.take(), [`puback ${sent.length} 0x0`]);
      const node = plant.node(name);
      const [stored, { alarms, partial }, { properties }, { items }] = await site.loading(
        Promise.all([
          read(name),
          clusterAlarms(node).list({}),
          node.devices.read('boiler/b1'),
          node.history.points({ from: fromMs, to: fromMs + 3_600_000 }),
        ]),
      );
      assert.deepEqual(
        [stored, alarms.length, partial, properties, items.map((item) => item.properties['t'])],
        [sent, Number(t > 80), false, { t }, sent],
      );
    }
  });

  it('the hook onDeliver runs for each sink, and a report that a sink can never store gets a reason code @slow', async () => {
    const seen = new Set<string>();
    await start({
      bus: {
        hooks: {
          onDeliver: (event, subscription) => {
            if (!event.topic.endsWith('/property/report')) return event;
            seen.add(subscription);
            const t = readField(readField(event.value, 'properties'), 't');
            if (subscription !== 'stream s' || t === 1) return event;
            return t === 2 ? undefined : { ...event, value: t === 3 ? { properties: { t: 33 } } : () => 'no data' };
          },
        },
      },
    });
    const client = await site.connect('root', 'b1', {}, 'b:1883');
    for (const t of [1, 2, 3, 4]) client.send({ ...toReport(t, t), qos: 1 });
    await site.plant.pass(2000);
    assert.deepEqual(client.take(), ['puback 1 0x0', 'puback 2 0x0', 'puback 3 0x0', 'puback 4 0x99']);
    assert.deepEqual(await site.loading(read('a')), [1, 33]);
    for (const sink of ['stream s', 'rule hot', 'stream history.all.inbox']) assert.ok(seen.has(sink), sink);
  });

  it('the reports of a device keep their order while it moves between nodes with reports in flight @slow', async () => {
    await start();
    const { plant } = site;
    const client = new SimMqttClient(plant, { clientId: 'b1', username: 'root', password: Buffer.from(key) });
    const sent: number[] = [];
    for (const [at, name] of ['a', 'b', 'c', 'a', 'b', 'c'].entries()) {
      client.connect(name);
      await plant.until(() => client.state === 'connected');
      for (let count = 0; count < 5; count += 1) {
        client.publish('boiler/b1/report', JSON.stringify({ t: sent.length }), 1);
        sent.push(sent.length);
        await plant.pass(at);
      }
    }
    await plant.until(() => client.openCount === 0);
    // At QoS 1 a report can come twice.
    assert.deepEqual([...new Set(await site.loading(read('a')))], sent);
    assert.deepEqual((await plant.settle(site.node.devices.read('boiler/b1'))).properties, { t: sent.at(-1) });
  });

  it('QoS 0 and a plain publish wait for no sink, and reach those that work @slow', async () => {
    await start();
    const { plant, node } = site;
    const full = { topics: [reports], whenFull: 'refuse', retention: { events: 1 } } as const;
    await plant.settle((await plant.settle(node.streams.define('full', full))).append('first'));
    const client = await site.connect('root', 'b1', {}, 'b:1883');
    client.send({ ...toReport(1, 1), qos: 0 });
    await plant.pass(200);
    node.bus.publish(reports.replace('*', 'b1'), { properties: { t: 2 } });
    await plant.pass(200);
    assert.deepEqual([await site.loading(read('c')), client.closed], [[1, 2], false]);
  });

  async function start(options: NodeOptions = {}): Promise<void> {
    site = await TenantSite.start({ copies: 3, ...options }, ['b', 'c']);
    assert.equal((await site.apply('root', ...documents)).status, 200);
    await site.plant.pass(8000);
  }

  async function read(name: string): Promise<unknown[]> {
    const stream = await site.plant.node(name).streams.open('s');
    const values = [];
    for await (const { value } of stream.read({ untilNow: true, onGap: () => undefined })) {
      values.push(readField(readField(value, 'properties'), 't'));
    }
    return values;
  }
});

function toReport(messageId: number, t: number) {
  const packet = { cmd: 'publish', topic: 'boiler/b1/report', dup: false, retain: false } as const;
  return { ...packet, messageId, payload: JSON.stringify({ t }) };
}
