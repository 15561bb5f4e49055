import * as fc from 'fast-check';

const [firstSurrogate, surrogates] = [0xd800, 0x800];

/**
 * Every character of Unicode, as the `unit` of `fc.string`. The unit `binary` gives the same characters, but first builds a table of all
 * of them, which takes seconds and stays in the heap.
 */
export const anyCharacter: fc.Arbitrary<string> = fc.integer({ min: 0, max: 0x10_ffff - surrogates }).map(
  (index) => String.fromCodePoint(index < firstSurrogate ? index : index + surrogates),
  // With the way back, fast-check also tries its known dangerous words, such as `__proto__`.
  (character) => {
    const point = typeof character === 'string' ? character.codePointAt(0) : undefined;
    if (point === undefined || String.fromCodePoint(point) !== character) throw new Error('not one character');
    if (point >= firstSurrogate && point < firstSurrogate + surrogates) throw new Error('half of a character');
    return point < firstSurrogate ? point : point - surrogates;
  },
);
