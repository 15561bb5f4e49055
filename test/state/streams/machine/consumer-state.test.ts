import assert from 'node:assert/strict';
import {
  bytesToConsumerState,
  bytesToNotes,
  consumerStateToBytes,
  notesToBytes,
  reasonsToBytes,
  withReasons,
} from '../../../../src/state/streams/machine/consumer-state.ts';

describe('the stored state of a consumer', () => {
  const open = [{ sequence: 5, attempt: 2 }];
  const note = { sequence: 5, attempt: 2, crashes: 1, remainingDelayMs: 3000 };
  const bytes = notesToBytes([note], 10_000);

  it('has the stored encoding', () => {
    const stored = Uint8Array.of(1, 9, 1, 5, 2);
    assert.deepEqual([...consumerStateToBytes({ position: 9, open })], [...stored]);
    assert.deepEqual(bytesToConsumerState(stored), { position: 9, open });
  });

  it('shortens a backoff by the elapsed time, and never lengthens it', () => {
    const rests = [0, 11_000, 99_000].map((wallMs) => bytesToNotes(bytes, open, wallMs)[0]?.remainingDelayMs);
    assert.deepEqual(rests, [3000, 2000, 0]);
  });

  it('drops a note whose event was finished or delivered again', () => {
    assert.deepEqual(bytesToNotes(bytes, open, 10_000), [note]);
    for (const later of [[], [{ sequence: 5, attempt: 3 }]]) assert.deepEqual(bytesToNotes(bytes, later, 10_000), []);
  });

  it('restores the reason of a dead letter only for the same attempt, and only from an intact row', () => {
    const reasons = Uint8Array.of(1, 5, 2, 2, 0x6e, 0x6f);
    assert.deepEqual([...(reasonsToBytes([{ ...note, reason: 'no' }]) ?? [])], [...reasons]);
    assert.equal(reasonsToBytes([note]), undefined);
    assert.deepEqual(withReasons([note], reasons), [{ ...note, reason: 'no' }]);
    for (const later of [[], [{ ...note, attempt: 3 }]]) assert.deepEqual(withReasons(later, reasons), later);
    assert.deepEqual(withReasons([note], reasons.subarray(0, 5)), [note]);
  });
});
