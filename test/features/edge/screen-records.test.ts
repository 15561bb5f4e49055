import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { LiveAccess } from '../../../src/cluster/access/live-access.js';
import { type Account, resolveAccess } from '../../../src/cluster/access/options.js';
import { ByteWriter } from '../../../src/core/bytes.js';
import { screenRecords } from '../../../src/features/edge/screen-records.js';
import { RecordWriter } from '../../../src/io/storage/machine/record-writer.js';
import type { StreamEvent } from '../../../src/state/streams/api.js';
import { EventReader, writeRecordHead } from '../../../src/state/streams/api/engine.js';

interface Case {
  readonly account?: Partial<Account>;
  readonly named?: readonly string[];
  readonly headers?: Readonly<Record<string, string>>;
}

/** Screens one batch whose records have the sequences and times from 1 on. */
function screen(topics: readonly string[], { account, named, headers = {} }: Case = {}) {
  const head = new ByteWriter(64);
  writeRecordHead(head, { source: 'n', id: 'i', key: 'k', edge: 'first', headers, missed: undefined });
  const writer = new RecordWriter();
  for (const [index, topic] of topics.entries()) {
    writer.add({ topic, headers: head.view(), value: Uint8Array.of(1) }, index + 1);
  }
  const next = topics.length + 1;
  const batch = { kind: 'records', first: 1, next, life: 1, timeMs: 1, ...writer.take() } as const;
  const accounts = { e: { key: new Uint8Array(32), ...account } };
  const edge = new LiveAccess(resolveAccess(accounts, {}, { hash: (bytes) => bytes })).principalOf('e');
  const sources = [{ edge: '*', stream: 'r', ...(named && { topics: named }) }];
  const decoder = { decode: () => 1 };
  const { transfer, refused } = screenRecords({ log: 'l', from: 1, next, batches: [batch] }, edge, sources, decoder);
  assert.equal(transfer.next, next);
  const events: StreamEvent[] = [];
  const reader = new EventReader(decoder);
  for (const one of transfer.batches) {
    reader.read(
      one,
      (event) => events.push(event),
      () => assert.fail('a gap'),
    );
  }
  return { events, refused, isCopied: transfer.batches[0] !== batch };
}

describe('the records that an edge sends to its hub', () => {
  it('need no right to publish, and pass as they are', () => {
    const { refused, isCopied } = screen(['/device/p/d/x', '/device-state/p/d', '/audit/own', '']);
    assert.deepEqual([refused, isCopied], [0, false]);
  });

  it('are left out beyond the scope, and the others keep their sequences and times', () => {
    const own = '/device/boiler/b1/x';
    const topic = fc.constantFrom(own, '/device/boiler/b2/x', '/$tenant/acme/x', '/audit/console', 'x');
    fc.assert(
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

  it('have a topic of the system only below a prefix, or where a source names it', () => {
    const cases = [{}, { named: ['/**'] }, { named: ['/audit/**'] }, { account: { prefix: '/hall' } }];
    assert.deepEqual(
      cases.map((one) => screen(['/audit/console'], one).refused),
      [1, 1, 0, 0],
    );
  });

  it('lose the headers of the system, and keep the edge that has recorded them first', () => {
    const [event] = screen(['/a'], { headers: { 'scalebus-user': 'root', via: 'first' } }).events;
    assert.deepEqual([event?.headers, event?.edge, event?.id, event?.key], [{ via: 'first' }, 'first', 'i', 'k']);
  });
});
