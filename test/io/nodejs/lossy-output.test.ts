import assert from 'node:assert/strict';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { LossyOutput, outputBytesMax } from '../../../src/io/nodejs/lossy-output.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

/** A file or pipe that takes `roomBytes` more bytes, and then fails with `code`. */
function createRig(code: string, roomBytes: number) {
  const clock = new Simulator({ seed: 1 });
  const state = { roomBytes, text: '', dropped: 0, resumed: [] as string[] };
  const output = new LossyOutput({
    clock,
    write: (bytes) => {
      if (state.roomBytes === 0) throw Object.assign(new Error(code), { code });
      const taken = bytes.subarray(0, state.roomBytes);
      state.roomBytes -= taken.length;
      state.text += bytesToText(taken);
      return taken.length;
    },
    onDropped: (lines) => void (state.dropped += lines),
    onResumed: (lines, reason) => void state.resumed.push(`${lines}: ${reason}`),
  });
  const print = (...lines: readonly string[]): void => {
    for (const line of lines) output.write(textToBytes(`${line}\n`));
  };
  return { clock, state, print };
}

describe('a lossy output', () => {
  it('drops and counts lines while the disk is full, and reports them once when it works again', () => {
    const { state, print } = createRig('ENOSPC', 4);
    print('one', 'two', 'an error\n  and its stack');
    assert.deepEqual([state.dropped, state.resumed], [3, []]);
    state.roomBytes = Infinity;
    print('three', 'four');
    assert.deepEqual([state.text, state.resumed], ['one\nthree\nfour\n', ['3: ENOSPC']]);
  });

  it('finishes a line that a full disk has cut before the next one', () => {
    const { state, print } = createRig('ENOSPC', 6);
    print('one', 'second', 'lost');
    state.roomBytes = Infinity;
    print('next');
    assert.deepEqual([state.text, state.dropped], ['one\nsecond\nnext\n', 1]);
  });

  it('finishes a cut line without a further one, because another process may write next', () => {
    const { clock, state, print } = createRig('ENOSPC', 2);
    print('first');
    clock.run(1000);
    state.roomBytes = Infinity;
    clock.run(20);
    assert.deepEqual([state.text, state.resumed], ['first\n', []]);
  });

  it('keeps the lines of a slow reader in order, and drops those beyond its limit', () => {
    const { clock, state, print } = createRig('EAGAIN', 0);
    const lines = Array.from({ length: outputBytesMax / 4096 + 5 }, (_, at) => String(at).padEnd(4095));
    print(...lines);
    assert.equal(state.dropped, 5);
    state.roomBytes = Infinity;
    clock.run(20);
    assert.ok(state.text === `${lines.slice(0, -5).join('\n')}\n`);
    assert.deepEqual(state.resumed, ['5: its reader is too slow']);
  });
});
