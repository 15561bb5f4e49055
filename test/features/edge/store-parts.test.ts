import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { chunkToBytes } from '../../../src/state/streams/machine/chunk.js';
import { deflate, deflateAtOnce } from '../../../src/io/nodejs/deflate.js';
import type { LineMessage } from '../../../src/features/edge/edge-contract.js';
import { storeParts } from '../../../src/features/edge/store-parts.js';
import type { Transfer } from '../../../src/state/streams/stream-host.js';

async function* messagesOf(parts: readonly LineMessage[]): AsyncGenerator<LineMessage, undefined> {
  await Promise.resolve();
  yield* parts;
  return undefined;
}

const opening: LineMessage = { kind: 'open', stream: 'all', log: 'l' };

function part(from: number, next: number): LineMessage {
  return { kind: 'part', from, chunk: chunkToBytes({ batches: [], next }) };
}

/** Stores parts and returns what was stored together. */
async function store(messages: readonly LineMessage[]): Promise<readonly Transfer[]> {
  const stored: Transfer[] = [];
  const open = (): ((transfer: Transfer) => Promise<number>) => async (transfer) => {
    await new Promise(setImmediate);
    stored.push(transfer);
    return transfer.next;
  };
  const positions: number[] = [];
  for await (const position of storeParts(messagesOf(messages), { open, compressor: deflate })) {
    positions.push(position);
  }
  assert.deepEqual(
    positions,
    stored.map(({ next }) => next),
  );
  return stored;
}

describe('the parts that a hub gets', () => {
  it('are stored together when they follow each other, and in order', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.array(fc.record({ gap: fc.boolean(), count: fc.integer({ min: 1, max: 9 }) })),
        async (given) => {
          let next = 1;
          const parts = given.map(({ gap, count }) => {
            const from = gap ? next + 1 : next;
            next = from + count;
            return part(from, next);
          });
          const stored = await store([opening, ...parts]);
          assert.equal(stored.at(-1)?.next ?? 1, next);
          let last = 1;
          for (const transfer of stored) {
            assert.ok(transfer.from >= last && transfer.next > transfer.from);
            last = transfer.next;
          }
          assert.ok(stored.length <= parts.length);
        },
      ),
      { numRuns: 100 },
    );
  });

  it('are refused when they are malformed, packed in an unknown way, or not opened', async () => {
    const chunk = Uint8Array.of(1, 9, 9);
    const { chunk: good } = { chunk: chunkToBytes({ batches: [], next: 2 }) };
    for (const messages of [
      [part(1, 2)],
      [opening, opening],
      [opening, { kind: 'part', from: 1, chunk }],
      [opening, { kind: 'part', from: 1, chunk, packed: 'deflate' }],
      [opening, { kind: 'part', from: 1, chunk: good, packed: 'other' }],
    ] satisfies LineMessage[][]) {
      await assert.rejects(store(messages), { code: 'protocol' });
    }
  });

  it('are unpacked up to a limit', async () => {
    const bytes = new Uint8Array(100_000);
    for (const compressor of [deflate, deflateAtOnce]) {
      const packed = await compressor.pack(bytes);
      assert.ok(packed.length < 1000);
      assert.deepEqual(new Uint8Array(await compressor.unpack(packed, 100_000)), bytes);
      await assert.rejects(compressor.unpack(packed, 99_999), { code: 'protocol' });
    }
  });
});
