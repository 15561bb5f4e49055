import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { textToBytes } from '../../../src/base/text.ts';
import { finishNow, type Sliced } from '../../../src/base/time/slices.ts';
import { toJsonBytesInSlices } from '../../../src/io/codec/json-writer.ts';
import { joinInSlices, textToBytesInSlices } from '../../../src/io/codec/utf8-builder.ts';

describe('the UTF-8 of a long string', () => {
  afterEach(() => mock.restoreAll());
  const text = `a${'😀'.repeat(600_000)}`;
  const ways: Record<string, () => Sliced<Uint8Array>> = {
    text: () => textToBytesInSlices(`<"${text}">`),
    JSON: () => toJsonBytesInSlices(text, ['<', '>']),
  };

  for (const [name, begin] of Object.entries(ways)) {
    it(`is encoded in short chunks that split no character, for a ${name}`, () => {
      const expected = textToBytes(`<"${text}">`);
      const encode = mock.method(TextEncoder.prototype, 'encode');
      assert.equal(Buffer.compare(finishNow(begin()), expected), 0);
      const lengths = encode.mock.calls.map((call) => call.arguments[0]?.length ?? 0);
      assert.ok(lengths.length > 2 && Math.max(...lengths) < 530_000);
      assert.ok([...begin()].length >= lengths.length);
    });
  }

  it('is joined with a yield after each MiB, and a short one needs none', () => {
    const parts = [3, 0, 1_048_573, 2_500_000, 1].map((length, at) => Buffer.alloc(length, at + 1));
    assert.equal(Buffer.compare(finishNow(joinInSlices(parts)), Buffer.concat(parts)), 0);
    assert.deepEqual([[...joinInSlices(parts)].length, [...textToBytesInSlices('short')].length], [3, 0]);
  });
});
