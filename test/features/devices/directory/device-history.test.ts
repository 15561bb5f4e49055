import assert from 'node:assert/strict';
import type { StreamSettings } from '../../../../src/state/streams/api.ts';
import { Plant } from '../../../state/resources/plant.ts';

const topics = ['/device/**'];

/** A node with the stream `reports`, and two reports of one device. */
async function start(others: Readonly<Record<string, StreamSettings>>) {
  const plant = new Plant(1, ['a']);
  const node = await plant.add('a', { data: 'data' });
  const report = (t: number): Promise<unknown> => {
    const value = { timeMs: node.parts.clock.wallMs(), properties: { t } };
    return plant.settle(node.bus.publishConfirmed('/device/p/a/message/property/report', value, { level: 'handled' }));
  };
  await plant.settle(node.streams.define('reports', { topics }));
  await report(1);
  for (const [name, settings] of Object.entries(others)) await plant.settle(node.streams.define(name, settings));
  await report(2);
  const read = async (options = {}): Promise<unknown[]> =>
    (await plant.settle(node.devices.history('p/a', options))).map(({ properties }) => properties['t']);
  return { plant, node, read };
}

describe('devices.history with a history', () => {
  it('returns each report once, including those from before the oldest record of a stream', async () => {
    const plant = new Plant(1, ['a']);
    const node = await plant.add('a', { data: 'data', history: true });
    const startMs = plant.simulator.wallMs();
    const report = async (t: number, timeMs: number = plant.simulator.wallMs()): Promise<void> => {
      const [topic, value] = ['/device/p/a/message/property/report', { timeMs, properties: { t, mode: `m${t}` } }];
      await plant.settle(node.bus.publishConfirmed(topic, value, { level: 'handled' }));
      await plant.pass(10);
    };
    const read = async (options = {}): Promise<unknown[]> =>
      (await plant.settle(node.devices.history('p/a', options))).map(({ properties }) => properties['t']);
    await report(2, startMs - 10);
    await plant.settle(node.streams.define('reports', { topics }));
    assert.deepEqual(await read(), [2]);
    await report(1, startMs - 20);
    await report(6);
    assert.deepEqual(
      [await read(), await read({ stream: 'reports' })],
      [
        [1, 2, 6],
        [1, 6],
      ],
    );
    const [whole] = await plant.settle(node.devices.history('p/a', { every: '10000d' }));
    assert.deepEqual(whole?.properties, { t: 3, mode: 'm6' });
  });

  it('returns reports that the partition of the device has deleted, while another partition has older records', async () => {
    const plant = new Plant(1, ['a']);
    const node = await plant.add('a', { data: 'data', history: true });
    const settings = { topics, partitions: 2, retention: { events: 4 } };
    const stream = await plant.settle(node.streams.define('reports', settings));
    for (const key of 'abcdefgh') await plant.settle(stream.append(0, { key }));
    for (const t of [1, 2, 3, 4]) {
      await plant.pass(10);
      const value = { timeMs: plant.simulator.wallMs(), properties: { t } };
      await plant.settle(node.bus.publishConfirmed('/device/p/a/message/property/report', value, { level: 'handled' }));
    }
    await plant.pass(5000);
    const read = async (options = {}): Promise<unknown[]> =>
      (await plant.settle(node.devices.history('p/a', options))).map(({ properties }) => properties['t']);
    assert.deepEqual(await read({ stream: 'reports' }), [3, 4]);
    assert.deepEqual(await read(), [1, 2, 3, 4]);
  });
});

describe('devices.history without a history', () => {
  it('is not shadowed by a table of latest values or by a queue', async () => {
    const { read } = await start({
      latest: { topics, retention: { eventsPerTopic: 1 } },
      orders: { topics, retention: { untilAcknowledged: true } },
    });
    assert.deepEqual(await read(), [1, 2]);
  });

  it('lists both candidates if the stream is ambiguous, and reads the one that is chosen', async () => {
    const { read } = await start({ audit: { topics } });
    await assert.rejects(read(), /the streams audit, reports record .*: choose one with the option stream/);
    assert.deepEqual([await read({ stream: 'reports' }), await read({ stream: 'audit' })], [[1, 2], [2]]);
  });

  it("does not reveal the operator's streams for the device of a tenant", async () => {
    const all = { topics: ['/$tenant/acme/device/**'] };
    const { plant, node } = await start({ audit: all, billing: all });
    await assert.rejects(
      plant.settle(node.devices.history('tenant--acme.p/a')),
      ({ message }: Error) => /option stream/.test(message) && !/audit|billing/.test(message),
    );
  });

  it('keeps a device whose history cannot be deleted', async () => {
    const { plant, node } = await start({});
    await plant.settle(node.devices.put('p/a'));
    await assert.rejects(plant.settle(node.devices.remove('p/a', { history: true })), /no node keeps a history/);
    assert.equal((await plant.settle(node.devices.get('p/a'))).registered, true);
  });
});
