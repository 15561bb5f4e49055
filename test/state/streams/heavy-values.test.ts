import assert from 'node:assert/strict';
import { mock } from 'node:test';
import * as fc from 'fast-check';
import { LayoutDecoder } from '../../../src/io/codec/layout-decoder.ts';
import type { RecordBatch } from '../../../src/io/storage/log.ts';
import { hasRecords, RecordCursor } from '../../../src/io/storage/machine/record-cursor.ts';
import { RecordWriter } from '../../../src/io/storage/machine/record-writer.ts';
import { cutBatch } from '../../../src/state/streams/reading/cut-batches.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { startSmallHeaps } from '../../small-heaps.ts';

/** A number is the size of a value. A negative one stands for removed records. */
function toBatch(sizes: readonly number[]): RecordBatch {
  const writer = new RecordWriter();
  for (const [at, size] of sizes.entries()) {
    if (size < 0) writer.addRemoved(-size);
    else writer.add({ topic: '/a', value: new Uint8Array(size) }, 100 + at);
  }
  return { kind: 'records', first: 7, next: 7 + writer.count, life: 1, timeMs: 0, ...writer.take() };
}

function listRecords(batch: RecordBatch): number[][] {
  const cursor = new RecordCursor();
  const records: number[][] = [];
  for (cursor.open(batch); cursor.move();) records.push([cursor.sequence, cursor.timeMs, cursor.value.length]);
  return records;
}

async function fillStream(count: number, length: number) {
  const cluster = new SimCluster(1, ['a']);
  const node = await cluster.settle(cluster.start('a', { data: 'data' }));
  const stream = await cluster.settle(node.streams.define('heavy', {}));
  const value = Array.from({ length }, () => new Map());
  await cluster.settle(Promise.all(Array.from({ length: count }, (_, at) => stream.append(value, { key: `${at}` }))));
  return { cluster, stream };
}

describe('records whose decoded values take far more memory than their bytes', () => {
  afterEach(() => mock.restoreAll());

  it('keep their sequences and timestamps when their batch is split', async () => {
    const property = fc.property(fc.array(fc.integer({ min: -9, max: 90 }), { minLength: 1 }), (sizes) => {
      const batch = toBatch(sizes);
      const parts = cutBatch(batch, 100);
      assert.deepEqual(parts.flatMap(listRecords), listRecords(batch));
      assert.deepEqual(
        [batch.first, ...parts.map(({ next }) => next)],
        [...parts.map(({ first }) => first), batch.next],
      );
      for (const part of parts) {
        const records = listRecords(part);
        assert.ok(hasRecords(part.body, part.count));
        assert.ok(records.length < 2 || records.reduce((sum, [, , size = 0]) => sum + size, 0) <= 100);
      }
    });
    await fc.assert(property, { seed: 1 });
  });

  it('are found after enough tombstones to overflow the stack', () => {
    assert.equal(listRecords(toBatch([...Array.from({ length: 50_000 }, () => -1), 1]))[0]?.[0], 50_007);
  });

  it('are decoded lazily as a reader approaches them', async () => {
    const { cluster, stream } = await fillStream(4, 20_000);
    const decode = mock.method(LayoutDecoder.prototype, 'decode');
    const events = stream.read()[Symbol.asyncIterator]();
    await cluster.settle(events.next());
    assert.equal(decode.mock.callCount(), 1);
    await events.return?.();
  });

  it('keep their order among small ones for a consumer', async () => {
    const { cluster } = await startSmallHeaps(2 ** 28, ['a'], { data: 'data' });
    const stream = await cluster.settle(cluster.node('a').streams.define('mixed', {}));
    const values = [1, Array.from({ length: 9000 }, (_, at) => at + 0.5), 2];
    await cluster.settle(Promise.all(values.map((value) => stream.append(value))));
    const got: unknown[] = [];
    stream.consumer('all', { from: 'start' }).handle(({ value }) => void got.push(value));
    await cluster.pass(1000);
    assert.deepEqual(got, values);
  });

  it('stay encoded while the values of the running handlers take an eighth of the heap @slow', async () => {
    const { cluster, stream } = await fillStream(5, 100_000);
    const [sequences, ends]: [number[], (() => void)[]] = [[], []];
    stream.consumer('all', { from: 'start' }).handle(({ sequence }) => {
      sequences.push(sequence);
      return new Promise<void>((resolve) => void ends.push(resolve));
    });
    for (const expected of [[1, 2], [3, 4], [5]]) {
      await cluster.pass(1000);
      assert.deepEqual(sequences.splice(0), expected);
      for (const end of ends.splice(0)) end();
    }
  });
});
