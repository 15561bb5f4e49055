import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { binaryHeaders, jsonHeaders } from '../../../../src/cluster/rpc/calling/scalecube-headers.ts';

describe('headers of ScaleCube', () => {
  const text = fc.string({ unit: 'grapheme' });

  it('are read as they were written', async () => {
    const property = fc.property(
      fc.dictionary(text, text),
      fc.constantFrom(binaryHeaders, jsonHeaders),
      (headers, format) => {
        for (const [name, value] of Object.entries(headers)) {
          assert.equal(format.read(format.write(headers))[name], value);
        }
      },
    );
    await fc.assert(property, { seed: 1 });
  });

  it('are rejected when truncated, whatever count they announce', () => {
    const bytes = binaryHeaders.write({ q: 'shop/twice', errorType: '500' }).fill(0xff, 0, 4);
    for (let end = 4; end < bytes.length; end += 1) {
      assert.throws(() => binaryHeaders.read(bytes.subarray(0, end)), RangeError);
    }
  });
});
