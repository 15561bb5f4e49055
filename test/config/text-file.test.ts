import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { textToBytes } from '../../src/base/text.ts';
import { decodeTextFile } from '../../src/config/text-file.ts';

const text = 'name: störung\nto: /störung/{device}\n';

describe('a text file', () => {
  it('is decoded in every self-identifying encoding', () => {
    const utf16le = Buffer.from(text, 'utf16le');
    const utf16be = Buffer.from(utf16le).swap16();
    const files = {
      'UTF-8': textToBytes(text),
      'UTF-8 with a mark': textToBytes(`\ufeff${text}`),
      'UTF-16 LE': utf16le,
      'UTF-16 LE with a mark': Buffer.concat([Buffer.of(0xff, 0xfe), utf16le]),
      'UTF-16 BE': utf16be,
      'UTF-16 BE with a mark': Buffer.concat([Buffer.of(0xfe, 0xff), utf16be]),
    };
    for (const [name, bytes] of Object.entries(files)) {
      assert.deepEqual(decodeTextFile(bytes), { kind: 'text', text }, name);
    }
  });

  it('is rejected in a legacy encoding, with the position and a remedy', () => {
    assert.deepEqual(decodeTextFile(Buffer.from(`a: ü\n${text}`, 'latin1')), {
      kind: 'unreadable',
      line: 1,
      column: 4,
      expected: 'a file in UTF-8; save it in that encoding',
      found: 'the byte 0xfc of another encoding',
    });
    const second = decodeTextFile(Buffer.concat([textToBytes('ü\nü'), Buffer.of(0xf6)]));
    assert.deepEqual([second.kind === 'unreadable' && [second.line, second.column]], [[2, 2]]);
  });

  it('is rejected in UTF-32 and in truncated UTF-16', () => {
    assert.equal(decodeTextFile(Uint8Array.of(0xff, 0xfe, 0, 0, 0x61, 0, 0, 0)).kind, 'unreadable');
    assert.equal(decodeTextFile(Uint8Array.of(0, 0, 0xfe, 0xff, 0, 0, 0, 0x61)).kind, 'unreadable');
    assert.equal(decodeTextFile(Uint8Array.of(0xff, 0xfe, 0x61)).kind, 'unreadable');
  });

  it('round-trips in UTF-8, and arbitrary bytes never throw', async () => {
    await fc.assert(
      fc.property(fc.string({ unit: 'grapheme' }), (any) => {
        fc.pre(!/^.?\0/s.test(any) && !any.startsWith('\ufeff'));
        assert.deepEqual(decodeTextFile(textToBytes(any)), { kind: 'text', text: any });
      }),
      { seed: 1 },
    );
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 64 }), (bytes) => {
        const read = decodeTextFile(bytes);
        assert.ok(read.kind === 'text' || (read.line >= 1 && read.column >= 1));
      }),
      { seed: 1 },
    );
  });
});
