import * as fc from 'fast-check';
import { textToBytes, utf8Length } from '../../src/base/text.ts';

describe('base/text', () => {
  it('counts the UTF-8 bytes of a string, including lone surrogates', async () => {
    const text = fc.array(fc.constantFrom('a', 'é', '€', '😀', '\ud83d', '\ude00'), { maxLength: 12 });
    await fc.assert(fc.property(text, (parts) => utf8Length(parts.join('')) === textToBytes(parts.join('')).length));
  });
});
