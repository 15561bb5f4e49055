import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.ts';
import {
  beginFrame,
  readEventHead,
  readFrame,
  recordKind,
  writeEventHead,
  writeNumberRecord,
  writeRecord,
} from '../../../../src/cluster/bus/machine/bus-frame.ts';
import {
  findInterestKey,
  findLaneError,
  interestKeyToString,
  readHashes,
  readLaneInterest,
  readPatternInterest,
  writeHashes,
  writeLaneInterest,
  writePatternInterest,
} from '../../../../src/cluster/bus/machine/interest-row.ts';
import { groupStrategies } from '../../../../src/cluster/bus/api.ts';
import { ReceiveWindow } from '../../../../src/cluster/bus/machine/receive-window.ts';
import { SendWindow } from '../../../../src/cluster/bus/machine/send-window.ts';
import { TopicNumbers } from '../../../../src/cluster/bus/machine/topic-numbers.ts';

describe('protocol/bus windows', () => {
  it('neither lose silently nor duplicate, for any sequence of failures', async () => {
    const step = fc.constantFrom('accept', 'accept', 'accept', 'send', 'send', 'ack', 'reconnect', 'lose');
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
        const sender = new SendWindow<number>({ eventsMax: 8, bytesMax: 1000 });
        const receiver = new ReceiveWindow(1);
        const got: number[] = [];
        const told = new Set<number>();
        let dropped = 0;
        const send = (): void => {
          const item = sender.peek();
          if (item === undefined) return;
          const number = sender.nextNumber;
          sender.advance();
          tell(receiver.handleBase(number));
          if (receiver.countEvent() !== undefined) got.push(item);
        };
        const tell = (range: { from: number; to: number } | undefined): void => {
          for (let number = range?.from ?? 1; number <= (range?.to ?? 0); number += 1) told.add(number);
        };
        let next = 0;
        for (const one of steps) {
          if (one === 'accept') {
            next += 1;
            if (sender.accept(next, 1) === undefined) dropped += 1;
          } else if (one === 'send') send();
          else if (one === 'ack') sender.acknowledge(receiver.takeAck() ?? 0);
          else if (one === 'lose') sender.advance();
          else tell(sender.resume(receiver.last));
        }
        tell(sender.resume(receiver.last));
        while (sender.peek() !== undefined) send();
        tell(receiver.handleFinal(sender.last));
        assert.deepEqual(
          got,
          [...new Set(got)].toSorted((left, right) => left - right),
        );
        // Numbers and items are equal here, so a reported number is the missing item.
        const missing = Array.from({ length: next }, (_, index) => index + 1).filter((item) => !got.includes(item));
        assert.ok(
          missing.every((item) => told.has(item)),
          `${missing.join(' ')} of ${[...told].join(' ')}`,
        );
        assert.ok(dropped <= missing.length);
      }),
      { numRuns: 2000 },
    );
  });

  it('keep their order when they grow', () => {
    const sender = new SendWindow<number>({ eventsMax: 1000, bytesMax: 10_000 });
    const accept = (from: number, to: number): void => {
      for (let item = from; item <= to; item += 1) assert.equal(sender.accept(item, 1), item);
    };
    accept(1, 60);
    for (let sent = 0; sent < 50; sent += 1) sender.advance();
    assert.equal(sender.acknowledge(40), true);
    accept(61, 400);
    assert.deepEqual([sender.peek(), sender.nextNumber, sender.unsentCount, sender.heldBytes], [51, 51, 350, 360]);
    assert.equal(sender.resume(45), undefined);
    assert.deepEqual([sender.peek(), sender.unsentCount], [46, 355]);
    for (let item = 46; item <= 400; item += 1, sender.advance()) assert.equal(sender.peek(), item);
    assert.equal(sender.peek(), undefined);
  });

  it('report no number twice as unknown, however often they resume before they end', async () => {
    const step = fc.constantFrom('accept', 'accept', 'accept', 'send', 'send', 'ack', 'reconnect');
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 100 }), fc.nat(20), (steps, received) => {
        const sender = new SendWindow<number>({ eventsMax: 4, bytesMax: 1000 });
        const told = new Set<number>();
        const tell = (range: { from: number; to: number } | undefined): void => {
          for (let number = range?.from ?? 1; number <= (range?.to ?? 0); number += 1) {
            assert.equal(told.has(number), false, `${number} of ${steps.join(' ')}`);
            told.add(number);
          }
        };
        for (const one of steps) {
          if (one === 'accept') sender.accept(1, 1);
          else if (one === 'send') sender.advance();
          else if (one === 'ack') sender.acknowledge(Math.min(received, sender.sent));
          else tell(sender.resume(Math.min(received, sender.acked)));
        }
        const { sent } = sender;
        tell(sender.abandon().unknown);
        for (const number of told) assert.ok(number <= sent);
      }),
      { numRuns: 2000 },
    );
  });

  it('ignore acknowledgements beyond what was accepted, and old ones', () => {
    const sender = new SendWindow<string>({ eventsMax: 4, bytesMax: 100 });
    sender.accept('a', 1);
    sender.advance();
    assert.equal(sender.acknowledge(5), false);
    assert.equal(sender.acknowledge(1), true);
    assert.equal(sender.acknowledge(1), false);
    assert.equal(sender.inFlight, 0);
    assert.equal(sender.heldBytes, 0);
  });

  it('let a resume cover trailing dropped numbers, but no event that is still unsent', () => {
    const sender = new SendWindow<string>({ eventsMax: 2, bytesMax: 100 });
    for (const item of ['a', 'b', 'dropped', 'dropped']) sender.accept(item, 1);
    sender.advance();
    // The second was never sent, whatever the peer says.
    sender.resume(4);
    assert.deepEqual([sender.acked, sender.inFlight, sender.peek()], [1, 3, 'b']);
    sender.advance();
    sender.resume(4);
    assert.deepEqual([sender.acked, sender.inFlight, sender.peek()], [4, 0, undefined]);
  });

  it('report sent and unsent events separately when they are abandoned', () => {
    const sender = new SendWindow<string>({ eventsMax: 4, bytesMax: 100 });
    for (const item of ['a', 'b', 'c']) sender.accept(item, 1);
    sender.advance();
    assert.deepEqual(sender.abandon(), { unknown: { from: 1, to: 1 }, unsent: ['b', 'c'] });
  });
});

describe('protocol/bus frames', () => {
  it('round-trip events', async () => {
    const text = fc.string({ maxLength: 30 });
    const head = fc.record({
      topicId: fc.nat(100_000),
      broadcast: fc.boolean(),
      key: fc.option(text, { nil: undefined }),
      ttlMs: fc.option(fc.nat(), { nil: undefined }),
      confirm: fc.nat(2),
      isPaced: fc.boolean(),
      value: fc.uint8Array({ maxLength: 50 }),
    });
    await fc.assert(
      fc.property(head, ({ value, ...rest }) => {
        const writer = new ByteWriter();
        const headers = { trace: 'x' };
        writeEventHead(writer, { ...rest, topic: '/a/b', headers });
        writer.bytes(value);
        const reader = new ByteReader(writer.view());
        const read = readEventHead(reader);
        assert.deepEqual(read, { ...rest, topic: rest.topicId === 0 ? '/a/b' : '', headers });
        assert.deepEqual(reader.rest(), value);
      }),
    );
  });

  it('skip and count records of a later build, and stop at malformed ones', () => {
    const writer = new ByteWriter();
    beginFrame(writer, 2);
    writeRecord(writer, 99, Uint8Array.of(1, 2, 3));
    writeNumberRecord(writer, recordKind.base, 300);
    const kinds: number[] = [];
    let unknown = 0;
    const out = {
      wireVersion: 2,
      record: (kind: number) => kinds.push(kind) > 0,
      unknown: () => void (unknown += 1),
    };
    const frame = writer.take();
    assert.equal(readFrame(frame, 0, frame.length, out), true);
    assert.deepEqual([kinds, unknown], [[recordKind.base], 1]);
    assert.equal(readFrame(frame, 0, frame.length - 1, out), false);
    assert.equal(readFrame(frame, 0, frame.length, { ...out, wireVersion: 1 }), false, 'above the link');
    assert.equal(readFrame(Uint8Array.of(0, 1, 0), 0, 3, out), false);
  });

  it('support records of any length, but none that extends beyond the frame', () => {
    for (const length of [0, 1, 127, 128, 16_383, 16_384]) {
      const writer = new ByteWriter();
      beginFrame(writer, 1);
      writeRecord(writer, recordKind.event, new Uint8Array(length));
      const frame = writer.take();
      const bodies: number[][] = [];
      const record = (_kind: number, _bytes: Uint8Array, ...body: number[]): boolean => bodies.push(body) > 0;
      const out = { wireVersion: 1, record, unknown: () => undefined };
      for (const end of [0, 2, 3, 4, frame.length - 1].filter((at) => at < frame.length)) {
        assert.equal(readFrame(frame, 0, end, out), false, `${end} of ${frame.length} bytes`);
      }
      assert.equal(readFrame(frame, 0, frame.length, out), true);
      assert.deepEqual(bodies, [[frame.length - length, frame.length]]);
    }
  });

  it('never throw on random bytes', async () => {
    const out = {
      wireVersion: 1,
      record: (_: number, bytes: Uint8Array, start: number, end: number) => {
        readEventHead(new ByteReader(bytes, start, end));
        return true;
      },
      unknown: () => undefined,
    };
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 100 }), (bytes) => {
        readFrame(bytes, 0, bytes.length, out);
        readPatternInterest(bytes);
        readLaneInterest(bytes);
        readHashes(bytes);
      }),
      { numRuns: 5000 },
    );
  });
});

describe('protocol/bus interest rows', () => {
  it('round-trip through their encoding', async () => {
    const groups = groupStrategies.map((strategy, order) => ({ name: strategy, strategy, order, members: 2 }));
    assert.deepEqual(readPatternInterest(writePatternInterest({ plain: 1, groups })), { plain: 1, groups });
    const lane = { patterns: ['/a/*', '/b'], batchMax: 64 };
    assert.deepEqual(readLaneInterest(writeLaneInterest(lane)), lane);
    const member = { ...lane, group: 'g' };
    assert.deepEqual(readLaneInterest(writeLaneInterest(member)), member);
    await fc.assert(
      fc.property(fc.uniqueArray(fc.nat(0xffff_ffff)), (hashes) => {
        const sorted = hashes.toSorted((left, right) => left - right);
        assert.deepEqual(readHashes(writeHashes(hashes)), sorted);
      }),
    );
  });

  it('keep the codes of the strategies, which are on the wire', () => {
    const codes = { random: 0, 'local-first': 1, oldest: 2, 'by-key': 3, 'least-pending': 4 } as const;
    for (const strategy of groupStrategies) {
      const row = writePatternInterest({ plain: 0, groups: [{ name: 'g', strategy, order: 0, members: 1 }] });
      assert.deepEqual([...row], [1, 0, 1, 1, 0x67, codes[strategy], 0, 1]);
    }
  });

  it('carry a flag byte for the row and for each group', () => {
    const groups = ['g', 'h'].map((name) => ({ name, strategy: 'by-key' as const, order: 0, members: 1 }));
    const marked = { plain: 1, groups, isUnsure: true };
    const before = writePatternInterest({ plain: 1, groups });
    assert.deepEqual([...writePatternInterest(marked)], [...before, 1, 0, 0]);
    assert.deepEqual(readPatternInterest(Uint8Array.from([...before, 1, 0, 1])), marked);
  });

  it('carry subscription ids after the flags, and ignore truncated ids', () => {
    const interest = { plain: 1, groups: [{ name: 'g', strategy: 'by-key' as const, order: 0, members: 1 }] };
    const row = writePatternInterest({ ...interest, ids: ['s', 't'] });
    assert.deepEqual([...row], [...writePatternInterest(interest), 0, 0, 2, 1, 0x73, 1, 0x74]);
    assert.deepEqual(readPatternInterest(row), { ...interest, ids: ['s', 't'] });
    for (let cut = 1; cut <= 7; cut += 1) assert.deepEqual(readPatternInterest(row.subarray(0, -cut)), interest);
  });

  it('determine whether any set of patterns fits in one row', () => {
    const many = (count: number, length: number): readonly string[] =>
      Array.from({ length: count }, (_, index) => `/${String(index).padEnd(length, 'x')}`);
    assert.equal(findLaneError(many(256, 20)), undefined);
    assert.match(findLaneError(many(257, 20)) ?? '', /257 patterns, more than 256/);
    assert.match(findLaneError(many(200, 200)) ?? '', /\d+ bytes of patterns, more than 16384/);
    for (const patterns of [many(256, 20), many(100, 150)]) {
      assert.equal(findLaneError(patterns), undefined);
      assert.deepEqual(readLaneInterest(writeLaneInterest({ patterns, batchMax: 64 }))?.patterns, patterns);
    }
  });

  it('have keys that round-trip, and reject unknown keys', () => {
    for (const key of [
      { kind: 'events', pattern: '/a/**' },
      { kind: 'requests', pattern: '/q' },
      { kind: 'lane', lane: '12' },
      { kind: 'member', lane: '12' },
      { kind: 'hashed', bucket: 7 },
      { kind: 'indexed', bucket: 1023, index: 2, pattern: '/d/*/x' },
    ] as const) {
      assert.deepEqual(findInterestKey(interestKeyToString(key)), key);
    }
    for (const text of ['', 'z /a', 'e', 'x 1 /a', 'x a b /c']) assert.equal(findInterestKey(text), undefined, text);
  });
});

describe('protocol/bus topic numbers', () => {
  it('are assigned when a topic recurs, up to a limit', () => {
    const numbers = new TopicNumbers(2);
    assert.deepEqual(
      ['/a', '/a', '/a'].map((topic) => numbers.number(topic)),
      [0, 1, 1],
    );
    for (const topic of ['/b', '/b', '/c', '/c']) numbers.number(topic);
    assert.equal(numbers.number('/b'), 2);
    assert.equal(numbers.number('/c'), 0);
  });
});
