import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { createNode } from '../../../src/node/create-node.ts';
import type { StreamEvent } from '../../../src/state/streams/api.ts';
import { makeFolder } from '../../io/storage/real-folder.ts';

describe('streams that an earlier release wrote', () => {
  const disk = makeFolder();
  let node: ClusterNode;

  before(async () => {
    cpSync('test/fixtures/stream-format-1', disk.path, { recursive: true });
    node = createNode({ name: 'writer', port: 0, seeds: [], data: disk.path, logger: false });
    await node.start();
  });

  after(async () => {
    await node.stop();
    disk.remove();
  });

  it('have all their events, with every kind of value', async () => {
    const readings = await node.streams.open('readings');
    const events: StreamEvent[] = [];
    for await (const event of readings.read({ untilNow: true, onGap: () => undefined })) events.push(event);
    assert.deepEqual(
      events.map(({ sequence, topic, value, headers, id, key, source }) => {
        return { sequence, topic, value, headers, id, key, source };
      }),
      [
        {
          sequence: 1,
          topic: '/device/b1/report',
          value: { temperature: 20.5, at: new Date(1_700_000_000_000), ok: true },
          headers: { unit: 'C' },
          id: undefined,
          key: undefined,
          source: 'writer',
        },
        {
          sequence: 2,
          topic: '/device/b2/report',
          value: { bytes: Uint8Array.of(1, 2, 3), list: [1, 'two', null], big: 2n ** 60n },
          headers: {},
          id: 'second',
          key: 'b1',
          source: 'writer',
        },
        {
          sequence: 3,
          topic: '/stream/readings',
          value: new Map([['a', new Set([1])]]),
          headers: { ü: 'ö' },
          id: undefined,
          key: undefined,
          source: 'writer',
        },
      ],
    );
    assert.deepEqual(await readings.append('again', { id: 'second' }), { sequence: 2, repeated: true });
  });

  it('have their definition and the position of their consumers', async () => {
    const readings = await node.streams.open('readings');
    const { definition, consumers = [] } = await readings.info();
    assert.deepEqual(definition, { topics: ['/device/**'] });
    assert.deepEqual(
      consumers.map(({ name, position }) => [name, position]),
      [['reader', 3]],
    );
  });
});

describe('a replicated stream that an earlier release wrote', () => {
  it('keeps its records and accepts appends', async () => {
    const disk = makeFolder();
    cpSync('test/fixtures/stream-copies-format-1', disk.path, { recursive: true });
    const node = createNode({ name: 'writer', port: 0, seeds: [], data: disk.path, logger: false });
    try {
      await node.start();
      const orders = await node.streams.open('orders');
      assert.deepEqual(await orders.append('boiler', { id: 'first' }), { sequence: 1, repeated: true, copies: 1 });
    } finally {
      await node.stop();
      disk.remove();
    }
  });

  it('keeps its records and consumers if it had three replicas', async () => {
    const disk = makeFolder();
    cpSync('test/fixtures/stream-copies-format-2', disk.path, { recursive: true });
    const node = createNode({ name: 'writer', port: 0, seeds: [], data: disk.path, logger: false });
    try {
      await node.start();
      const orders = await node.streams.open('orders');
      assert.deepEqual(await orders.append('pump', { id: 'second' }), { sequence: 2, repeated: true, copies: 1 });
      const { definition, next, consumers = [] } = await orders.info();
      assert.deepEqual([definition, next, consumers[0]?.position], [{ copies: 3 }, 4, 2]);
    } finally {
      await node.stop();
      disk.remove();
    }
  });
});
