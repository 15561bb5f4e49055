import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import type { RaftEntry } from '../../../../../src/state/registry/machine/raft/raft-entry.ts';
import {
  decodeRaftMessage,
  encodeRaftMessage,
  type RaftMessage,
} from '../../../../../src/state/registry/machine/raft/raft-message.ts';

const number = fc.nat();
const flag = fc.boolean();
const bytes = fc.uint8Array({ maxLength: 40 });
const id = fc.string({ maxLength: 16, unit: 'grapheme-ascii' });
const voters = fc.array(fc.record({ id, address: id }), { maxLength: 9 });
const entry: fc.Arbitrary<RaftEntry> = fc.record({
  term: number,
  kind: fc.constantFrom('command', 'empty', 'voters'),
  data: bytes,
});

const message: fc.Arbitrary<RaftMessage> = fc.oneof(
  fc.record({
    kind: fc.constant('vote' as const),
    term: number,
    isPreVote: flag,
    isTransfer: flag,
    lastIndex: number,
    lastTerm: number,
  }),
  fc.record({ kind: fc.constant('vote-answer' as const), term: number, isPreVote: flag, isGranted: flag }),
  fc.record({
    kind: fc.constant('append' as const),
    term: number,
    previousIndex: number,
    previousTerm: number,
    commit: number,
    round: number,
    entries: fc.array(entry, { maxLength: 5 }),
  }),
  fc.record({
    kind: fc.constant('append-answer' as const),
    term: number,
    isMatch: flag,
    index: number,
    previousIndex: number,
    round: number,
  }),
  fc.record({
    kind: fc.constant('snapshot' as const),
    term: number,
    lastIndex: number,
    lastTerm: number,
    voters,
    offset: number,
    totalBytes: number,
    round: number,
    bytes,
  }),
  fc.record({
    kind: fc.constant('snapshot-answer' as const),
    term: number,
    lastIndex: number,
    offset: number,
    round: number,
  }),
  fc.record({ kind: fc.constant('campaign' as const), term: number }),
);
const envelope = fc.record({ from: id, to: id, message });

describe('protocol/raft/raft-message', () => {
  it('round-trips every message', async () => {
    await fc.assert(
      fc.property(envelope, (given) => {
        const found = decodeRaftMessage(encodeRaftMessage(given));
        assert.deepEqual(JSON.stringify(found), JSON.stringify(given));
      }),
      { seed: 1 },
    );
  });

  it('rejects truncated, overlong or random input, and never throws', async () => {
    await fc.assert(
      fc.property(envelope, fc.nat(), bytes, (given, place, rest) => {
        const whole = encodeRaftMessage(given);
        const { kind } = given.message;
        // The data of a snapshot goes to the end of the message, so the message itself cannot tell its length.
        const isOpen = kind === 'snapshot';
        if (!isOpen) assert.equal(decodeRaftMessage(whole.subarray(0, place % whole.length)), undefined);
        if (!isOpen) assert.equal(decodeRaftMessage(Uint8Array.of(...whole, 0)), undefined);
        decodeRaftMessage(rest);
      }),
      { seed: 1, numRuns: 500 },
    );
  });
});
