import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { readDeviceFile } from '../../src/cli/devices/read-device-file.js';

describe('a file of devices', () => {
  it('keeps every cell as text, with any delimiter, line end and encoding', () => {
    const cell = fc.string({ unit: fc.constantFrom('0', '7', ',', ';', '"', 'ä', '|'), minLength: 1 });
    const forms = [
      fc.constantFrom(',', ';', '\t', '|', '~'),
      fc.constantFrom('\n', '\r\n', '\r'),
      fc.constantFrom('utf8', 'utf16le'),
    ] as const;
    fc.assert(
      fc.property(cell, ...forms, (id, delimiter, end, encoding) => {
        const quoted = `"${id.replaceAll('"', '""')}"`;
        const lines = [
          ['Our devices'],
          ['Product Key', 'Device_ID', 'Name', 'AppKey'],
          [],
          ['p', quoted, quoted, '01'],
        ];
        const { rows } = readDeviceFile(
          Buffer.from(`\ufeff${lines.map((line) => line.join(delimiter)).join(end)}`, encoding),
        );
        assert.deepEqual(rows, [
          { line: 4, device: `p/${id}`, entry: { labels: { Name: id }, settings: {}, secrets: { AppKey: '01' } } },
        ]);
      }),
    );
  });

  it('names each bad row with its line', () => {
    const text = 'id,note,enabled\na,"two\nlines"\n,x\na,other\n8.6E+14\nb,x,perhaps\nc,x,no,y\nd\ne,"open\nf';
    const { rows } = readDeviceFile(Buffer.from(text), { product: 'p' });
    assert.deepEqual(
      rows.map((row) => ('fault' in row ? row.line : row.device)),
      ['p/a', 4, 5, 6, 7, 8, 'p/d', 10],
    );
    assert.throws(() => readDeviceFile(Buffer.from('p,a\n')), /no header/);
    assert.throws(() => readDeviceFile(Buffer.from('id,password,token\n')), /mean the same/);
  });
});
