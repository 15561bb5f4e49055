import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { LiveAccess } from '../../../src/cluster/access/live-access.ts';
import { type Account, resolveAccess } from '../../../src/cluster/access/options.ts';
import { ByteWriter } from '../../../src/base/bytes.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { screenRecords } from '../../../src/features/edge/screen-records.ts';
import { RecordWriter } from '../../../src/io/storage/machine/record-writer.ts';
import type { StreamEvent, StreamGap } from '../../../src/state/streams/api.ts';
import { EventReader, writeRecordHead } from '../../../src/state/streams/api/engine.ts';
import { fuzzRuns } from '../../fuzz-runs.ts';

const codec = createMsgpackCodec();
const short = { decode: (bytes: Uint8Array, start: number, end: number) => codec.decode(bytes.subarray(start, end)) };

interface Case {
  readonly values?: readonly Uint8Array[];
  readonly account?: Partial<Account>;
  readonly named?: readonly string[];
  readonly headers?: Readonly<Record<string, string>>;
}

/** Screens one batch whose records have the sequences and times from 1 on. */
function screen(topics: readonly string[], { account, named, headers = {}, values = [] }: Case = {}) {
  const head = new ByteWriter(64);
  writeRecordHead(head, { source: 'n', id: 'i', key: 'k', edge: 'first', headers, missed: undefined });
  const writer = new RecordWriter();
  for (const [index, topic] of topics.entries()) {
    writer.add({ topic, headers: head.view(), value: values[index] ?? codec.encode(1) }, index + 1);
  }
  const next = topics.length + 1;
  const batch = { kind: 'records', first: 1, next, life: 1, timeMs: 1, ...writer.take() } as const;
  const accounts = { e: { key: new Uint8Array(32), ...account } };
  const edge = new LiveAccess(resolveAccess(accounts, {}, { hash: (bytes) => bytes })).principalOf('e');
  const sources = [{ edge: '*', stream: 'r', ...(named && { topics: named }) }];
  const decoders = { short, long: codec.createDecoder(1_000_000) };
  const work = screenRecords({ log: 'l', from: 1, next, batches: [batch] }, edge, sources, decoders);
  const { transfer, refused, unreadable } = finishNow(work);
  assert.equal(transfer.next, next);
  const [events, gaps]: [StreamEvent[], StreamGap[]] = [[], []];
  const reader = new EventReader(short);
  for (const one of transfer.batches) {
    reader.read(
      one,
      (event) => events.push(event),
      (gap) => gaps.push(gap),
    );
  }
  assert.equal(gaps.length, unreadable.count);
  const { batches } = transfer;
  return {
    events,
    gaps: gaps.map(({ from }) => from),
    refused: refused.count,
    batches,
    isCopied: batches[0] !== batch,
  };
}

function screenValues(values: readonly Uint8Array[]): ReturnType<typeof screen> {
  return screen(
    values.map(() => '/a'),
    { values },
  );
}

describe('the records that an edge sends to its hub', () => {
  it('need no publish permission, and pass unchanged', () => {
    const { refused, isCopied } = screen(['/device/p/d/x', '/device-state/p/d', '/audit/own', '']);
    assert.deepEqual([refused, isCopied], [0, false]);
  });

  it('are skipped if outside the scope, and the others keep their sequences and timestamps', async () => {
    const own = '/device/boiler/b1/x';
    const topic = fc.constantFrom(own, '/device/boiler/b2/x', '/$tenant/acme/x', '/audit/console', 'x');
    await fc.assert(
      fc.property(fc.array(topic, { minLength: 1 }), (topics) => {
        const { events, refused } = screen(topics, { account: { devices: ['boiler/b1'] } });
        const expected = topics.flatMap((one, index) => (one === own ? [[own, index + 1, index + 1]] : []));
        assert.deepEqual(
          events.map((event) => [event.topic, event.sequence, event.timeMs]),
          expected,
        );
        assert.equal(refused, topics.length - expected.length);
      }),
      { seed: 1 },
    );
  });

  it('become gaps if their values are too heavy or in the link encoding, but may contain long strings', () => {
    const text = codec.encode('x'.repeat(2_000_000));
    const heavy = codec.encode(Array.from({ length: 70_000 }, () => ({})));
    const { events, gaps } = screenValues([heavy, text, new Uint8Array(text).fill(2, 0, 1), codec.encode(4)]);
    assert.deepEqual(
      [events.map(({ sequence }) => sequence), gaps],
      [
        [2, 4],
        [1, 3],
      ],
    );
  });

  it('reach a reader only if it can decode them, whatever their bytes are @slow', async () => {
    const padding = fc.constantFrom('', '', '', 'x'.repeat(70_000));
    const sample = fc.anything({
      withDate: true,
      withMap: true,
      withSet: true,
      withTypedArray: true,
      key: fc.constantFrom('a', 'b'),
    });
    const value = fc.tuple(sample, padding, fc.nat(60), fc.nat(255)).map(([item, text, at, byte]) => {
      return new Uint8Array(codec.encode([item, text])).fill(byte, at, at + 1);
    });
    const property = fc.property(fc.array(value, { minLength: 1, maxLength: 4 }), (values) => {
      const { events, gaps } = screenValues(values);
      assert.equal(events.length + gaps.length, values.length);
    });
    await fc.assert(property, fuzzRuns(50));
  });

  it('are stored in batches that a reader can process in one event loop turn', () => {
    const { batches, events } = screenValues(Array.from({ length: 9 }, () => codec.encode('x'.repeat(60_000))));
    assert.deepEqual([batches.map(({ first }) => first), events.length], [[1, 5, 9], 9]);
  });

  it('may have a system topic only below a prefix, or if a source lists it', () => {
    const cases = [{}, { named: ['/**'] }, { named: ['/audit/**'] }, { account: { prefix: '/hall' } }];
    assert.deepEqual(
      cases.map((one) => screen(['/audit/console'], one).refused),
      [1, 1, 0, 0],
    );
  });

  it('lose their system headers, and keep the edge that first recorded them', () => {
    const [event] = screen(['/a'], { headers: { 'scalebus-user': 'root', via: 'first' } }).events;
    assert.deepEqual([event?.headers, event?.edge, event?.id, event?.key], [{ via: 'first' }, 'first', 'i', 'k']);
  });
});
