import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { findPendingWork, ObjectWire } from '../../../src/features/objects/object-wire.ts';
import { anyCharacter } from '../../any-character.ts';

const wire = new ObjectWire(createMsgpackCodec());
const withoutOutbox = { outbox: [], isDeleted: false };
const stored = Buffer.from(readFileSync('test/fixtures/object-format-1/order.hex', 'utf8').trim(), 'hex');

describe('the encoding of keyed objects', () => {
  it('reads a record of format 1, and rejects a later format', () => {
    const reminder = {
      name: 'late',
      method: 'pay',
      atMs: 1_800_000_000_000,
      everyMs: 1000,
      failures: 2,
      input: Uint8Array.of(1, 5),
    };
    assert.deepEqual(wire.readRecord(stored), { ...withoutOutbox, state: { paid: 30 }, reminders: [reminder] });
    assert.equal(findPendingWork(stored)?.reminderAtMs, reminder.atMs);
    assert.throws(() => wire.readRecord(Uint8Array.of(2, 0)), { code: 'incompatible' });
  });

  it('keeps the meta of a reminder in format 1, and drops it when an earlier release has replaced the reminder', () => {
    const plain = { name: 'late', method: 'pay', atMs: 5, everyMs: 0, failures: 0, input: new Uint8Array() };
    const reminder = { ...plain, meta: { tenant: 'acme' } };
    const record = wire.writeRecord({ ...withoutOutbox, state: 1, reminders: [reminder] }).slice();
    assert.deepEqual(
      [record[0], findPendingWork(record)?.reminderAtMs, wire.readRecord(record).reminders],
      [1, 5, [reminder]],
    );
    record[record.indexOf(5)] = 6;
    assert.deepEqual(wire.readRecord(record).reminders, [{ ...plain, atMs: 6 }]);
  });

  it('round-trips calls, even after later ones were written', async () => {
    const input = fc.oneof(
      fc.maxSafeInteger(),
      fc.constant(undefined),
      fc.nat(40_000).map((size) => 'é'.repeat(size)),
      fc.array(fc.boolean()),
    );
    const calls = fc.array(fc.tuple(fc.string({ unit: anyCharacter, maxLength: 64 }), input));
    await fc.assert(
      fc.property(calls, (given) => {
        const read = given.map((call) => wire.writeCall(0, ...call)).map((bytes) => wire.readCall(bytes));
        assert.deepEqual(
          read.map((call) => [call.name, call.input]),
          given,
        );
      }),
      { seed: 1, numRuns: 20 },
    );
  });

  it('throws only its own errors for a corrupt record', async () => {
    await fc.assert(
      fc.property(fc.nat(stored.length), fc.uint8Array(), (at, tail) => {
        const bytes = Buffer.concat([stored.subarray(0, at), tail]);
        findPendingWork(bytes);
        try {
          wire.readRecord(bytes);
        } catch (error) {
          assert.ok(error instanceof ClusterError);
        }
      }),
      { seed: 1, numRuns: 1000 },
    );
  });
});
