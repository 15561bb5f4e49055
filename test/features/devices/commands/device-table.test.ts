import assert from 'node:assert/strict';
import { parse } from 'csv-parse/sync';
import * as fc from 'fast-check';
import type { ExportedDevice } from '../../../../src/features/devices/api.ts';
import { DeviceTable, toJsonLine } from '../../../../src/features/devices/commands/device-table.ts';
import { readDeviceFile } from '../../../../src/features/devices/commands/read-device-file.ts';
import { changeEntry } from '../../../../src/features/devices/directory/device-entry.ts';
import { refToName } from '../../../../src/features/devices/directory/device-name.ts';

const signs = `=+-@'" ,;\t\n\r#/%.:a0ä\u202e\ufeff`.split('');
const pieces = [...signs, 's', 'id', '# ', ' (json)', '1E+15', '="7"', 'true', 'p/', '__proto__'];
const texts = fc.string({ unit: fc.constantFrom(...pieces), minLength: 1, maxLength: 3 });
const names = fc.tuple(fc.oneof(fc.constant('p'), texts), texts).map(([product, id]) => refToName({ product, id }));
const keys = fc.oneof(fc.constantFrom('site', 'limit'), texts).filter((key) => key !== '__proto__');
const values = fc.oneof(
  texts,
  fc.integer(),
  fc.constantFrom(1e20, -1.5e300, 2 ** 53, 1e-7, true, null, [1, '2'], { a: 1e18 }),
);
const entries = fc.record(
  {
    parent: names,
    disabled: fc.boolean(),
    labels: fc.dictionary(keys, texts, { maxKeys: 3 }),
    settings: fc.dictionary(keys, values, { maxKeys: 3 }),
  },
  { requiredKeys: [] },
);
const directories = fc.uniqueArray(
  fc
    .tuple(names, entries)
    .filter(([device, { parent }]) => parent !== device)
    .map(([device, entry]): ExportedDevice => ({ device, entry: changeEntry(undefined, entry) })),
  { selector: ({ device }) => device, minLength: 1, maxLength: 5 },
);

function toCsv(devices: readonly ExportedDevice[], known = devices): string {
  const table = new DeviceTable();
  for (const device of known) table.add(device);
  return [table.header(), ...devices.map((device) => table.line(device))].join('\n');
}

/** What an empty directory has after the import. */
async function read(text: string, product?: string): Promise<unknown[]> {
  const rows = [];
  for await (const row of readDeviceFile(Buffer.from(text), { product }).rows) {
    rows.push(
      'fault' in row ? `${row.line}: ${row.fault}` : { device: row.device, entry: changeEntry(undefined, row.entry) },
    );
  }
  return rows;
}

describe('an export of devices', () => {
  it('round-trips its entries as CSV and as JSON lines, and has no cell that is a formula', async () => {
    await fc.assert(
      fc.property(directories, async (devices) => {
        const csv = toCsv(devices);
        assert.deepEqual(await read(csv), devices);
        // All but the first have changed since the columns were chosen.
        assert.deepEqual(await read(toCsv(devices, devices.slice(0, 1))), devices);
        assert.deepEqual(await read(devices.map(toJsonLine).join('\n')), devices);
        for (const cell of parse(csv).flat()) assert.doesNotMatch(cell, /^\s*[=+@-]|\p{Cc}/u);
      }),
      { numRuns: 200 },
    );
  });

  it('has plain cells for common values', () => {
    const entry = { labels: { phone: '+49 1' }, settings: { limit: -5, mode: 'eco' }, disabled: true };
    assert.deepEqual(toCsv([{ device: 'p/007', entry }]).split('\n'), [
      'product,id,parent,disabled,label.phone,setting.limit (json),setting.mode,more (json)',
      "p,007,,true,'+49 1,'-5,eco,",
    ]);
  });

  it('has at most 200 columns of labels @slow', async () => {
    const devices = Array.from({ length: 300 }, (_, at) => ({
      device: `p/${at}`,
      entry: { labels: { [`l${at}`]: 'x' } },
    }));
    assert.equal(parse(toCsv(devices))[0]?.length, 205);
    assert.deepEqual(await read(toCsv(devices)), devices);
  });

  it('is readable after a spreadsheet has saved it, or the row reports what was altered', async () => {
    assert.deepEqual(await read(`id;password;setting.a (json)\na;'-x;TRUE\nb;;21,5\nc;;1.23457E+15`, 'p'), [
      { device: 'p/a', entry: { settings: { a: true }, secrets: { password: "'-x" } } },
      `3: setting.a (json) is '21,5': give JSON, such as 21.5 with a point, true, or a "text" in quotes`,
      '4: a spreadsheet has rounded setting.a (json) to 1.23457E+15: format the column as text',
    ]);
  });

  it('is readable with a comment, and with other spellings of a column header', async () => {
    const rows = [{ device: 'p/a', entry: { settings: { a: 1 } } }];
    for (const title of ['setting.a(JSON)', 'Setting.a （json）']) {
      assert.deepEqual(await read(`id,${title}\np/a,1`), rows);
    }
    assert.deepEqual(await read(`# our devices\n${JSON.stringify(rows[0])}\n// the end`), rows);
  });

  it('reports each bad JSON line, and reveals no secret', async () => {
    const lines = [
      '{"device":"a"}',
      '',
      '{"device":"p/b","entry":{"secrets":{"password":hidden}}}',
      '{"id":"c"}',
      '{"device":"p/a","entry":{"disabled":true}}',
    ];
    const rows = await read(lines.join('\r\n'), 'p');
    assert.match(
      JSON.stringify(rows),
      /"p\/a".*"3: the line is not a JSON.*"4: the line takes no option id.*"5: p\/a is also in line 1/,
    );
    assert.doesNotMatch(JSON.stringify(rows), /hidden/);
    await assert.rejects(read('[{"device":"p/a"}]'), /JSON list/);
  });
});
