import assert from 'node:assert/strict';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { chunkToBytes } from '../../../src/state/streams/machine/chunk.ts';
import { deflate, deflateSync } from '../../../src/io/nodejs/deflate.ts';
import type { ChannelMessage } from '../../../src/features/edge/edge-contract.ts';
import { EdgeCapacity } from '../../../src/features/edge/limits/edge-capacity.ts';
import { storeParts } from '../../../src/features/edge/store-parts.ts';
import type { Transfer } from '../../../src/state/streams/stream-host.ts';
import { fuzzRuns } from '../../fuzz-runs.ts';

async function* messagesOf(parts: readonly ChannelMessage[]): AsyncGenerator<ChannelMessage, undefined> {
  await Promise.resolve();
  yield* parts;
  return undefined;
}

const opening: ChannelMessage = { kind: 'open', stream: 'all', log: 'l' };

function part(from: number, next: number): ChannelMessage {
  return { kind: 'part', from, chunk: chunkToBytes({ batches: [], next }) };
}

/** A part with one batch of empty records, or with one large record. */
function recordsPart(count: number, valueBytes = 0): ChannelMessage {
  const body = new Uint8Array(12 * count + valueBytes);
  new DataView(body.buffer).setUint32(0, valueBytes, true);
  const batch = { kind: 'records', first: 1, next: 1 + count, count, life: 1, timeMs: 1, body } as const;
  return { kind: 'part', from: 1, chunk: chunkToBytes({ batches: [batch], next: batch.next }) };
}

/** Stores parts and returns what was stored together. */
async function store(messages: readonly ChannelMessage[]): Promise<readonly Transfer[]> {
  const stored: Transfer[] = [];
  const open = (): ((transfer: Transfer) => Promise<number>) => async (transfer) => {
    await new Promise(setImmediate);
    stored.push(transfer);
    return transfer.next;
  };
  const positions: number[] = [];
  for await (const position of storeParts(messagesOf(messages), {
    open,
    compressor: deflate,
    capacity: new EdgeCapacity(),
  })) {
    positions.push(position);
  }
  assert.deepEqual(
    positions,
    stored.map(({ next }) => next),
  );
  return stored;
}

describe('the chunks that a hub receives', () => {
  it('are stored in order, and together if they are consecutive', async () => {
    await fc.assert(
      fc.property(fc.array(fc.record({ gap: fc.boolean(), count: fc.integer({ min: 1, max: 9 }) })), async (given) => {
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
      }),
      { numRuns: 100 },
    );
  });

  it('are rejected if they are malformed, use an unknown compression, or have no opening message', async () => {
    const chunk = Uint8Array.of(1, 9, 9);
    const { chunk: good } = { chunk: chunkToBytes({ batches: [], next: 2 }) };
    for (const messages of [
      [part(1, 2)],
      [opening, opening],
      [opening, { kind: 'part', from: 1, chunk }],
      [opening, { kind: 'part', from: 1, chunk, packed: 'deflate' }],
      [opening, { kind: 'part', from: 1, chunk: good, packed: 'other' }],
    ] satisfies ChannelMessage[][]) {
      await assert.rejects(store(messages), { code: 'protocol' });
    }
  });

  it('are rejected if they have more batches or records than an edge reads at a time', async () => {
    const gap = { kind: 'gap', first: 1, next: 2, reason: 'removed' } as const;
    const chunk = chunkToBytes({ batches: Array.from({ length: 65_537 }, () => gap), next: 2 });
    await assert.rejects(store([opening, { kind: 'part', from: 1, chunk }]), { code: 'protocol' });
    await assert.rejects(store([opening, recordsPart(65_537)]), { code: 'protocol' });
    assert.equal((await store([opening, recordsPart(65_536)])).length, 1);
  });

  it('are stored or rejected as malformed, whatever their bytes are', async () => {
    const good = recordsPart(3, 5);
    assert.ok(good.kind === 'part');
    const changed = fc
      .tuple(fc.nat(good.chunk.length), fc.nat(255))
      .map(([at, byte]) => new Uint8Array(good.chunk).fill(byte, at, at + 1));
    const property = fc.property(fc.oneof(changed, fc.uint8Array()), async (chunk) => {
      const storing = store([opening, { ...good, chunk }]);
      await storing.then(
        ([transfer]) => assert.ok(transfer !== undefined && transfer.batches.length <= chunk.length / 4),
        () => assert.rejects(storing, { code: 'protocol' }),
      );
    });
    await fc.assert(property, fuzzRuns());
  });

  it('use the capacity of their edge, however many channels it opens, and release it', async () => {
    const ends: (() => void)[] = [];
    const open = () => (): Promise<number> => new Promise((resolve) => void ends.push(() => resolve(2)));
    const deps = { open, compressor: deflate, capacity: new EdgeCapacity() };
    const messages = [opening, recordsPart(1, 12 * 1024 * 1024)];
    const channels = Array.from({ length: 7 }, async () => {
      for await (const position of storeParts(messagesOf(messages), deps)) assert.equal(position, 2);
    });
    for (const count of [3, 3, 1]) {
      await nextTurn();
      assert.equal(ends.length, count);
      for (const end of ends.splice(0)) end();
    }
    await Promise.all(channels);
  });

  it('are decompressed up to a size limit', async () => {
    const bytes = new Uint8Array(100_000);
    for (const compressor of [deflate, deflateSync]) {
      const packed = await compressor.pack(bytes);
      assert.ok(packed.length < 1000);
      assert.deepEqual(new Uint8Array(await compressor.unpack(packed, 100_000)), bytes);
      await assert.rejects(compressor.unpack(packed, 99_999), { code: 'protocol' });
    }
  });
});
