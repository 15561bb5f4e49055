import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { read as readOption } from '../../../../../src/config/read.ts';
import { framingField } from '../../../../../src/features/devices/network/framing/framing-field.ts';
import { Framer } from '../../../../../src/features/devices/network/framing/framer.ts';
import type { Framing } from '../../../../../src/features/devices/api/device.ts';
import { fuzzRuns } from '../../../../fuzz-runs.ts';

const cases: readonly (readonly [Framing, string, readonly string[]])[] = [
  [{ size: 3 }, 'abcdefg', ['abc', 'def']],
  [{ delimiter: '\r\n' }, 'a\r\r\n\r\nb\nc\r\nd\r', ['a\r', 'b\nc']],
  [{ delimiter: 'aab', max: 2 }, 'xaaabyyaab', ['xa', 'yy']],
  [{ delimiter: [0x7e] }, '~ab~~cd~', ['ab', 'cd']],
  [{ length: { at: 1, bytes: 2 } }, 'x\0\u0002aby\0\0z\0', ['x\0\u0002ab', 'y\0\0']],
  [{ length: { bytes: 3, littleEndian: true, adds: 1 } }, '\u0001\0\0ac\0\0\0c', ['\u0001\0\0ac', '\0\0\0c']],
  [{ length: { bytes: 1, adds: -1 } }, '\u0003AB\u0002C', ['\u0003AB', '\u0002C']],
  [{ length: { at: 2, digits: 4 } }, '##0003abc##0001d#', ['##0003abc', '##0001d']],
  [{ measure: (bytes) => bytes[1] }, 'a\u0003bc\u0002d', ['a\u0003b', 'c\u0002']],
];

describe('a framer', () => {
  it('finds the start of each frame after other bytes, wherever they are split', () => {
    const bytes = Buffer.from('ping#?##2abpong#!##1c#');
    for (let step = 1; step <= bytes.length; step += 1) {
      const framer = new Framer(readOption(framingField, { start: '##', length: { at: 2, digits: 1 } }));
      const frames: string[] = [];
      const take = (frame: Uint8Array): void => void frames.push(Buffer.from(frame).toString());
      for (let at = 0; at < bytes.length; at += step) framer.push(bytes.subarray(at, at + step), take);
      assert.deepEqual([frames, framer.skippedBytes, framer.waitingBytes], [['##2ab', '##1c'], 12, 1]);
    }
  });

  it('yields the same frames when the bytes are split at any two positions', () => {
    for (const [framing, text, frames] of cases) {
      readOption(framingField, framing);
      const bytes = Buffer.from(text, 'latin1');
      for (let first = 0; first <= bytes.length; first += 1) {
        for (let second = first; second <= bytes.length; second += 1) {
          assert.deepEqual(
            read(framing, [bytes.subarray(0, first), bytes.subarray(first, second), bytes.subarray(second)]),
            frames,
          );
        }
      }
    }
  });

  it('reads arbitrary bytes the same in chunks as joined, and buffers less than one frame', async () => {
    const piece = fc
      .array(fc.constantFrom(0, 1, 2, 3, 10, 13, 0x30, 0x31, 0x61, 0x62, 0x7e, 0xff))
      .map((bytes) => Uint8Array.from(bytes));
    const property = fc.property(fc.constantFrom(...cases), fc.array(piece), ([given], pieces) => {
      const framing = { ...given, max: 12 };
      assert.deepEqual(read(framing, pieces), read(framing, [Buffer.concat(pieces)]));
    });
    await fc.assert(property, fuzzRuns(3000));
  });

  it('fails on an invalid length before the frame arrives', () => {
    assert.deepEqual(read({ length: { bytes: 4 } }, [Buffer.alloc(4, 0xff)]), ['a frame has more than 65536 bytes']);
    assert.match(read({ length: { bytes: 1, adds: -1 } }, [Buffer.of(0)]).join(), /less than the header/);
    assert.match(read({ length: { digits: 2 } }, [Buffer.from('-1')]).join(), /digits/);
    assert.match(read({ measure: () => 0 }, [Buffer.of(0)]).join(), /positive/);
    assert.match(read({ measure: () => assert.fail('no start') }, [Buffer.of(0)]).join(), /no start/);
  });

  it('refuses to send a frame that would be read as two', () => {
    const framer = new Framer({ delimiter: '\n' });
    assert.deepEqual(framer.wrap(Uint8Array.of(1)), Uint8Array.of(1, 10));
    assert.equal(framer.wrap(Buffer.from('a\nb')), undefined);
  });
});

/** The frames, and then the fault if there is one. */
function read(framing: Framing, pieces: readonly Uint8Array[]): string[] {
  const framer = new Framer(framing);
  const frames: string[] = [];
  for (const piece of pieces) {
    const lent = Uint8Array.from(piece);
    const fault = framer.push(lent, (frame) => void frames.push(Buffer.from(frame).toString('latin1')));
    lent.fill(0x55);
    if (fault !== undefined) return [...frames, fault];
    assert.ok(framer.waitingBytes < (framing.max ?? 65_536) + (framing.delimiter?.length ?? 0));
  }
  return frames;
}
