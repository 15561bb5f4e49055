import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { type DeviceRow, readDeviceFile } from '../../src/features/devices/commands/read-device-file.ts';
import { importDevices } from '../../src/features/devices/commands/import-devices.ts';
import type { CommandRuntime } from '../../src/host/commands/command.ts';
import { KeptTerminal } from './cli-fixture.ts';

async function read(text: string | Buffer, given?: Parameters<typeof readDeviceFile>[1]): Promise<DeviceRow[]> {
  const rows = [];
  for await (const row of readDeviceFile(Buffer.from(text), given).rows) rows.push(row);
  return rows;
}

describe('the device file reader', () => {
  it('warns once about a product that differs from another only in spelling', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'devices-'));
    const path = join(folder, 'devices.csv');
    const notes: string[] = [];
    const terminal = { clock: new KeptTerminal().clock, note: (text: string) => notes.push(text) };
    const work = { terminal, print: () => undefined } as unknown as CommandRuntime;
    writeFileSync(path, 'product,id\nboiler,1\nBOILER,2\nBOILER,3\npump.,4\n');
    await importDevices(work, path, { products: [{ name: 'pump' }] }, async () => 'added').finally(() =>
      rmSync(folder, { recursive: true }),
    );
    assert.deepEqual(notes.slice(1), [
      `${path}:3: BOILER is another product than boiler: case matters`,
      `${path}:5: pump. is another product than pump: each character matters`,
    ]);
  });

  it('preserves rows and line numbers when quotes span chunks, and reports an unclosed quote', async () => {
    const note = 'a\n'.repeat(40).trim();
    const good = Array.from({ length: 600 }, (_, id) => `p,${id},"${note}"\n`);
    const rows = await read(`product,id,note\n${good.join('')}p,open,"x\n${'p,lost,y\n'.repeat(4000)}`);
    assert.deepEqual(rows, [
      ...good.map((_text, id) => ({
        line: 2 + 40 * id,
        device: `p/${id}`,
        entry: { labels: { note }, settings: {}, secrets: {} },
      })),
      { line: 24_002, fault: 'a quote is not closed, so the rest of the file was not read' },
    ]);
  });

  it('uses a ThingsBoard access token for both token and password logins', async () => {
    const secrets = { password: 'T1', accessToken: 'T1' };
    assert.deepEqual(await read('Type,Name,Access Token\nboiler,b1,T1\n'), [
      { line: 2, device: 'boiler/b1', entry: { labels: {}, settings: {}, secrets } },
    ]);
  });

  it('reads every cell as a string, with any delimiter, line ending and encoding @slow', async () => {
    const cell = fc.string({ unit: fc.constantFrom('0', '7', ',', ';', '"', 'ä', '|'), minLength: 1 });
    const forms = [
      fc.constantFrom(',', ';', '\t', '|', '~'),
      fc.constantFrom('\n', '\r\n', '\r'),
      fc.constantFrom('utf8', 'utf16le'),
    ] as const;
    await fc.assert(
      fc.property(cell, ...forms, async (id, delimiter, end, encoding) => {
        const quoted = `"${id.replaceAll('"', '""')}"`;
        const lines = [
          ['Our devices'],
          ['Product Key', 'Device_ID', 'Name', 'AppKey'],
          [],
          ['p', quoted, quoted, '01'],
        ];
        const rows = await read(Buffer.from(`\ufeff${lines.map((line) => line.join(delimiter)).join(end)}`, encoding));
        assert.deepEqual(rows, [
          { line: 4, device: `p/${id}`, entry: { labels: { Name: id }, settings: {}, secrets: { AppKey: '01' } } },
        ]);
      }),
    );
  });

  it('reads spreadsheet exports, and keeps secrets out of ids and labels', async () => {
    const text = 'Device\nID (required)\tModel\tPW\tAppKey (hex)\n="007"\tX200\t="0123"\t0a';
    const entry = { labels: { Model: 'X200' }, settings: {}, secrets: { password: '0123', 'AppKey (hex)': '0a' } };
    for (const delimiter of [undefined, String.raw`\t`]) {
      assert.deepEqual(await read(text, { product: 'p', delimiter }), [{ line: 3, device: 'p/007', entry }]);
    }
    assert.equal((await read('id\ndevice/1\ndevice/2')).length, 2);
  });

  it('skips and reports rows of units and totals, but keeps a device with such a name', async () => {
    for (const [text, expected, skipped] of [
      ['id,limit\n,°C\na,1\ntotal,2\nTotal,3\n```', ['p/a', 'p/total'], ['line 2', 'line 5']],
      ['id,product\na,p\nTotal,p', ['p/a', 'p/Total'], null],
      ['site,id\nnorth,7\nTotal,8\nTotal:,2', ['p/7', 'p/8'], ['line 4']],
    ] as const) {
      const { rows, notes } = readDeviceFile(Buffer.from(text), { product: 'p' });
      const found: string[] = [];
      for await (const row of rows) found.push('fault' in row ? row.fault : row.device);
      assert.deepEqual([found, notes.join().match(/line \d/g)], [expected, skipped]);
    }
  });

  it('rejects rows that were corrupted, such as by rounding', async () => {
    const rows = await read('id,password,parent\na,1.2E+15\nb,x,8.6E+14\nc,"x\nd,y"\np/e', { product: 'p' });
    assert.match(JSON.stringify(rows), /rounded the secret password:.*rounded the parent.*over 2 lines.*product twice/);
  });

  it('counts lines and finds duplicate devices throughout a long file @slow', async () => {
    const lines = Array.from({ length: 4000 }, (_, index) => `p/${index},"ä\n温"`);
    const rows = await read(['id,note', ...lines, ...lines, 'p/3000,x'].join('\r\n'));
    assert.deepEqual(rows.slice(4000), [{ line: 16_002, fault: 'p/3000 is also in line 6002, with other values' }]);
  });

  it('reports each invalid row with its line number', async () => {
    const text = 'id,note,enabled\na,"two\nlines"\n,x\na,other\n8.6E+14\nb,x,perhaps\nc,x,no,y\nd\ne,"open\nf';
    const rows = await read(Buffer.from(text), { product: 'p' });
    assert.deepEqual(
      rows.map((row) => ('fault' in row ? row.line : row.device)),
      ['p/a', 4, 5, 6, 7, 8, 'p/d', 10],
    );
    assert.throws(() => readDeviceFile(Buffer.from('p,a\n')), /no header/);
    assert.throws(() => readDeviceFile(Buffer.from('id,password,token\n')), /mean the same/);
  });

  it("reads Windows-1252, as in Excel's plain CSV, but rejects other code pages and mixed encodings", async () => {
    const file = 'id;Limit (°C);note\r\np/süd;60;5 €';
    assert.deepEqual(await read(Buffer.from(file.replace('€', '\x80'), 'latin1')), await read(file));
    for (const ids of ['a\n\xea\xee\xf2', '\xc3\xa4\n\xe4', '\xe4\n\xc3\xa4']) {
      assert.throws(() => readDeviceFile(Buffer.from(`id\n${ids}\n`, 'latin1')), /line 3 .*CSV UTF-8/);
    }
  });
});
