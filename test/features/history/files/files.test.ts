import assert from 'node:assert/strict';
import { type FileHandle, mkdtemp, open, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import * as fc from 'fast-check';
import { strFromU8, strToU8, unzipSync, zipSync } from 'fflate';
import { timeToText } from '../../../../src/base/date-text.ts';
import { openDeviceFile } from '../../../../src/features/devices/commands/import-devices.ts';
import { checkSettings } from '../../../../src/features/devices/models/check-settings.ts';
import type { HistoryPoint } from '../../../../src/features/history/api.ts';
import { openReadingsFile } from '../../../../src/features/history/commands/open-readings-file.ts';
import { readCsv } from '../../../../src/features/history/files/read-csv.ts';
import { readParquet } from '../../../../src/features/history/files/read-parquet.ts';
import type { FileOptions } from '../../../../src/features/history/files/file-options.ts';
import type { ReadingsFile } from '../../../../src/features/history/files/row-reader.ts';
import { WideTable } from '../../../../src/features/history/files/wide-table.ts';
import { csvHeader, pointsToCsv } from '../../../../src/features/history/files/write-csv.ts';
import { pointsToParquet } from '../../../../src/features/history/files/write-parquet.ts';
import { findStorable } from '../../../../src/features/history/intake/reading-limits.ts';
import { checkPoint } from '../../../../src/features/history/query/check-point.ts';
import { fuzzRuns, mutated } from '../../../fuzz-runs.ts';
import { openpyxlFile } from './openpyxl-file.ts';
import { pyarrowFile } from './pyarrow-file.ts';
import { anyCharacter } from '../../../any-character.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';

const signs = ['😀', 'true', 'NaN', '\uFEFF'].concat('=+-@\'",;\t\r\n #01.eaä\\'.split(''));
const texts = fc.oneof(fc.string({ unit: fc.constantFrom(...signs), maxLength: 8 }), fc.string({ unit: anyCharacter }));
const names = texts.filter((text) => text !== '' && text !== '__proto__');
const values = fc
  .oneof(texts, fc.double(), fc.maxSafeInteger(), fc.boolean(), fc.bigInt(-(2n ** 63n), 2n ** 64n - 1n))
  .map((value) => findStorable(value) ?? 0);
const points = fc.array(
  fc
    .tuple(names, fc.integer({ min: 0, max: 7e12 }), names, values)
    .map(([id, timeMs, path, value]): HistoryPoint => ({ device: `p/${id}`, timeMs, properties: { [path]: value } })),
  { maxLength: 8 },
);

async function* cut<Item>(
  all: { slice(start: number, end: number): Item; length: number },
  size: number,
): AsyncGenerator<Item> {
  for (let at = 0; at < all.length; at += size) yield all.slice(at, at + size);
}

/** The point of each row, or its line and fault. */
async function readRows({ rows }: ReadingsFile): Promise<unknown[]> {
  const found: unknown[] = [];
  for await (const batch of rows) {
    found.push(
      ...batch.map((row) =>
        'point' in row
          ? row.point && checkPoint(row.point)
          : `${row.line}: ${'fault' in row ? row.fault : row.skipped}`,
      ),
    );
  }
  return found;
}

function openCsv(file: string | Uint8Array, options: FileOptions = {}, size = 64): Promise<ReadingsFile> {
  return readCsv({ read: () => cut<Uint8Array>(Buffer.from(file), size) }, options);
}

async function fromCsv(file: string | Uint8Array, options: FileOptions = {}, size = 64): Promise<unknown[]> {
  return readRows(await openCsv(file, options, size));
}

async function fromParquet(bytes: Uint8Array, options: FileOptions = {}): Promise<unknown[]> {
  const file = new Uint8Array(bytes).buffer;
  return readRows(
    await readParquet({ file, compressors: { GZIP: (page) => new Uint8Array(gunzipSync(page)) } }, options),
  );
}

async function toParquet(given: readonly HistoryPoint[]): Promise<Uint8Array> {
  const pieces: Uint8Array[] = [];
  for await (const piece of pointsToParquet(cut(given, 1000))) pieces.push(piece);
  return Buffer.concat(pieces);
}

const timeMs = Date.parse('2026-01-31T08:00Z');
const point = (properties: object): object => ({ device: 'p/a', timeMs, properties });

describe('CSV files of readings', () => {
  it('round-trip every reading, wherever the chunk boundaries are', () =>
    fc.assert(
      fc.property(points, fc.integer({ min: 4, max: 200 }), async (given, size) => {
        assert.deepEqual(await fromCsv(csvHeader + pointsToCsv(given), {}, size), given);
      }),
      fuzzRuns(),
    ));

  it('contain no formula, whichever delimiter a spreadsheet uses', () =>
    fc.assert(
      fc.property(names, (text) => {
        const line = pointsToCsv([{ device: text, timeMs, properties: { [text]: text } }]);
        assert.doesNotMatch(line, /(?:^|[;\t\r\n])"*[=+@-]/);
        assert.doesNotMatch(line.replaceAll(/"((?:[^"]|"")?)(?:[^"]|"")*"/g, '$1'), /,[=+@-]/);
      }),
      fuzzRuns(300),
    ));

  it('keep a spreadsheet from rounding long integers and codes', () => {
    const lines = pointsToCsv([{ device: 'p/a', timeMs, properties: { a: 2n ** 63n, b: '007', c: -1.5, d: 'eco' } }]);
    assert.deepEqual(lines.match(/(?<=Z,).*/g), [
      "a,'9223372036854775808,long",
      "b,'007,text",
      'c,-1.5,number',
      'd,eco,text',
    ]);
  });

  for (const [name, text, options, expected] of [
    [
      'a column for each property',
      'device,time,t,on,mode\np/a,2026-01-31T08:00Z,1.5,TRUE,eco',
      {},
      { t: 1.5, on: true, mode: 'eco' },
    ],
    ['a typographic minus', 'device,time,t\np/a,2026-01-31T08:00Z,\u22123.25', {}, { t: -3.25 }],
    [
      'a title, semicolons and commas',
      'Plant 1\n\nTime;t\n31.01.2026 09:00;1,5\n;\n',
      { device: 'p/a', zone: 'Europe/Berlin', decimalComma: true },
      { t: 1.5 },
    ],
    [
      'seconds, and ids without a product',
      'Device ID\ttimestamp\tt\tu\na\t1769846400\t007\tN/A',
      { product: 'p' },
      { t: '007' },
    ],
    [
      'nanoseconds and long integers',
      'product,device,time,t\np,a,1769846400000000000,9007199254740993',
      {},
      { t: 9_007_199_254_740_993n },
    ],
    [
      'the state none, beside the None of Python',
      'device,time,fault,mode,t\np/a,2026-01-31T08:00Z,none,NONE,None',
      {},
      { fault: 'none', mode: 'NONE' },
    ],
    ['the time index of pandas', ',t\n2026-01-31 08:00:00+00:00,2\n', { device: 'p/a' }, { t: 2 }],
    ['the row numbers of pandas', ',Unnamed: 0,time,t\n0,7,2026-01-31 08:00:00+00:00,2\n', { device: 'p/a' }, { t: 2 }],
    ['an offset', 'device,time,property,value\rp/a,2026-01-31 13:30:00+05:30,t,2\r', {}, { t: 2 }],
  ] as const) {
    it(`are read with ${name}, also in UTF-16`, async () => {
      assert.deepEqual(await fromCsv(text, options), [point(expected)]);
      assert.deepEqual(await fromCsv(Buffer.from(`\uFEFF${text}`, 'utf16le'), options, 7), [point(expected)]);
    });
  }

  it('report the line of each ambiguous row, and continue', async () => {
    const rows = [
      'p/a,2026-01-31T08:00Z,"\'two\r\nlines"',
      'p/a,01/02/2026 08:00,1',
      'p/a,2026-10-25 02:30,1',
      'p/a,2026-03-29 02:30,1',
      'p/a,2026-01-31T08:00Z,"1,234"',
      'p/a,2026-01-31T08:00Z,1,5',
      'p/a,2026-01-31T08:00Z,1',
      'p/a,2026-01-31T08:00Z,broken',
      'a,2026-01-31T08:00Z,1',
      'p/a,2026-01-31T08:00Z,"1',
    ];
    const found = await fromCsv(`device,time,t\r\n${rows.join('\r\n')}`, { zone: 'Europe/Berlin' });
    assert.match(
      found.filter((row) => typeof row === 'string').join('\n'),
      /^4: .*--date-format.*\n5: the clocks repeat.*\n6: the clocks skip.*\n7: .*--decimal-comma.*\n8: cell 4 has no column.*\n10: t: 'broken' is no number.*\n11: .*--product\n12: a quote is not closed.*$/,
    );
    assert.equal(found.length, rows.length);
    assert.match(String(await fromCsv('device,time,t\np/a,2026-01-31 08:00,1')), /^2: .*give --zone/);
  });

  it('reject a formula error or a remark in a numeric column, instead of reading it as a string', async () => {
    const rows = ['about 20', 'inf', '#DIV/0!', '２１', '21'].map((cell) => `p/a,2026-01-31T08:00Z,${cell}\n`);
    const found = await fromCsv(`device,time,t\n${rows.join('')}`, {}, 1000);
    assert.deepEqual(
      found.map((row) => (typeof row === 'string' ? row.split(':')[0] : row)),
      ['2', '3', '4', point({ t: 21 }), point({ t: 21 })],
    );
  });

  it('are rejected as a whole if their header or encoding is invalid', async () => {
    await assert.rejects(fromCsv('device,when,t\n'), /no header.*--time-column/);
    await assert.rejects(fromCsv(',t\n,K\n2026-01-31T08:00Z,1\n', { device: 'p/a' }), /no header/);
    for (const line of ['{"device":"p/a","time":"2026-01-31T08:00Z","t":1}', 'air,id=a t=1,u=2 1769846400000000000']) {
      await assert.rejects(fromCsv(`${line}\n${line}\n`), /reads only CSV.*InfluxDB.*\.xlsx.*Parquet/);
    }
    await assert.rejects(fromCsv('time,t\n'), /give --device/);
    await assert.rejects(fromCsv('device,time,Device ID\n'), /mean the same/);
    // UTF-8 and Windows-1252 in one file, in both orders, and Windows-1251.
    for (const [second, third] of [
      ['\xc3\xa4', '\xe4'],
      ['\xe4', '\xc3\xa4'],
      ['a', '\xea\xee\xf2'],
    ]) {
      const file = Buffer.from(`device,time,t\np/${second},0,1\np/${third},0,1\n`, 'latin1');
      await assert.rejects(fromCsv(file), /line 3 is not UTF-8.*CSV UTF-8/);
    }
  });

  it('are read in Windows-1252, wherever the chunk boundaries are', async () => {
    const file = Buffer.from('device,time,Gr\xf6\xdfe \xb0C,unit\r\np/a,2026-01-31T08:00Z,2,\x80', 'latin1');
    for (let size = 4; size < 20; size += 1) {
      assert.deepEqual(await fromCsv(file, {}, size), [point({ 'Größe °C': 2, unit: '€' })]);
    }
  });

  it('are read with gzip, and rejected if truncated', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'readings-'));
    const read = async (bytes: Uint8Array): Promise<unknown[]> => {
      await writeFile(join(folder, 'a.csv.gz'), bytes);
      const handle = await open(join(folder, 'a.csv.gz'));
      try {
        return await readRows(await openReadingsFile(handle, {}));
      } finally {
        await handle.close();
      }
    };
    try {
      const packed = gzipSync('device,time,t\np/a,2026-01-31T08:00Z,2\n');
      assert.deepEqual(await read(packed), [point({ t: 2 })]);
      await assert.rejects(read(packed.subarray(0, -12)), { code: 'invalid-value', message: /not complete/ });
    } finally {
      await rm(folder, { recursive: true });
    }
  });

  it('yield rows or a validation error for any corruption', () =>
    fc.assert(
      fc.property(mutated(points.map((given) => Buffer.from(csvHeader + pointsToCsv(given)))), (bytes) =>
        fromCsv(bytes).then(
          (rows) => assert.ok(rows.length <= bytes.length),
          (error: { code?: string }) => assert.equal(error.code, 'invalid-value'),
        ),
      ),
      fuzzRuns(50),
    ));
});

describe('Parquet files of readings', () => {
  it('round-trip every reading', () =>
    fc.assert(
      fc.property(points, async (given) => assert.deepEqual(await fromParquet(await toParquet(given)), given)),
      fuzzRuns(50),
    ));

  it('are written and read in row groups @slow', async function groups() {
    this.timeout(120_000);
    const given = Array.from({ length: 101_500 }, (_, at) => ({ device: 'p/a', timeMs: at, properties: { t: at } }));
    assert.deepEqual(await fromParquet(await toParquet(given)), given);
  });

  it('are read if another program has written them', async () => {
    const bytes = pyarrowFile;
    assert.deepEqual(await fromParquet(bytes, { zone: 'Europe/Berlin' }), [
      point({ t: 21.5, meter: 2n ** 64n - 1n, 'motor.speed': 1400, phases: '[1.5,2]', mode: "'007" }),
      '2: the time is empty',
    ]);
    assert.match(String((await fromParquet(bytes))[0]), /^1: .*give --zone/);
    await assert.rejects(fromParquet(bytes.subarray(0, 500)), /corrupt or not complete/);
  });
});

describe('a table with a column for each property', () => {
  async function passThrough(given: readonly HistoryPoint[]): Promise<void> {
    const table = new WideTable();
    table.learn(given);
    assert.deepEqual(await fromCsv(table.toHeader() + table.toRows(given, timeToText)), given);
  }

  it('round-trips every point, unless a column name contains a line break', () => {
    const fits = ({ properties }: HistoryPoint): boolean => !/[\r\n]/.test(Object.keys(properties).join());
    const plain = points.map((all) => all.filter(fits));
    return fc.assert(fc.property(plain, passThrough), fuzzRuns(100));
  });

  it('round-trips properties named like its own columns, and strings that look like missing values', () =>
    passThrough([
      { device: 'p/1', timeMs: 1, properties: { time: 5, Product: 'NA', property: 'Inf', x: 'meter replaced' } },
      { device: 'p/1', timeMs: 2, properties: { x: 1e20 } },
    ]));

  it('rejects a property that appears after the header was written', () => {
    const late = [{ device: 'p/1', timeMs: 1, properties: { x: 1 } }];
    assert.throws(() => new WideTable().toRows(late, timeToText), /has got the property x during the export/);
  });
});

describe('a workbook', () => {
  let path: string;
  before(async () => (path = join(await mkdtemp(join(tmpdir(), 'scalebus-workbook-')), 'plant.xlsx')));
  beforeEach(() => writeFile(path, openpyxlFile));
  after(() => rm(join(path, '..'), { recursive: true }));

  async function read(options: FileOptions): Promise<unknown[]> {
    const handle = await open(path);
    try {
      return await readRows(await openReadingsFile(handle, options));
    } finally {
      await handle.close();
    }
  }

  /** A cell is a text, or what follows its address in XML. The styles from 1 on have the formats. */
  async function writeSheet(rows: readonly (readonly string[])[], formats: readonly string[] = []): Promise<void> {
    const toCell = (cell: string): string => (cell.includes('>') ? cell : `t="str"><v>${cell}</v>`);
    const data = rows.map((cells, row) => {
      const xml = cells.map((cell, at) => `<c r="${'ABCD'[at]}${row + 1}" ${toCell(cell)}</c>`);
      return `<row r="${row + 1}">${xml.join('')}</row>`;
    });
    const codes = formats.map((code, at) => `<numFmt numFmtId="${164 + at}" formatCode="${code}"/>`).join('');
    const styles = formats.map((_, at) => `<xf numFmtId="${164 + at}"/>`).join('');
    const empty = strToU8('<worksheet><sheetData/></worksheet>');
    const parts = {
      'xl/worksheets/sheet1.xml': strToU8(`<worksheet><sheetData>${data.join('')}</sheetData></worksheet>`),
      'xl/worksheets/sheet2.xml': empty,
      'xl/styles.xml': strToU8(
        `<styleSheet><numFmts>${codes}</numFmts><cellXfs><xf numFmtId="0"/>${styles}</cellXfs></styleSheet>`,
      ),
    };
    await writeFile(path, zipSync({ ...unzipSync(openpyxlFile), ...parts }));
  }

  async function readDevices(): Promise<unknown[]> {
    const model = { name: 'p', settings: { limit: { type: 'number' } } } as const;
    const found: unknown[] = [];
    for await (const row of (await openDeviceFile(path, { product: 'p', products: [model] })).rows) {
      if ('fault' in row) found.push(`${row.line}: ${row.fault}`);
      else found.push([row.device, checkSettings(model, row.entry.settings ?? {})['limit']]);
    }
    return found;
  }

  it('reports each cell with an error or with a formula without a result, for readings and for devices', async () => {
    const bad = ['t="e"><v>#N/A</v>', 't="e"><f>1/0</f><v>#DIV/0!</v>', '><f>1+2</f><v />', 't="str"><f>A1</f>'];
    const cells = [...bad, '><f>1+2</f><v>3</v>', 't="str"><f>""</f><v></v>'];
    const rows = cells.map((cell, at) => [`d${at}`, '2026-01-31T08:00Z', cell]);
    await writeSheet([['device', 'time', 'limit'], ...rows]);
    const faults = [
      '2: cell C2 has the error #N/A: correct it, or empty it',
      '3: cell C3 has the error #DIV/0!: correct it, or empty it',
      '4: cell C4 has a formula without a result: open the file in a spreadsheet, and save it',
      '5: cell C5 has a formula without a result: open the file in a spreadsheet, and save it',
    ];
    assert.deepEqual(await readDevices(), [...faults, ['p/d4', 3], ['p/d5', undefined]]);
    const readings = [undefined, ...faults.slice(1), { ...point({ limit: 3 }), device: 'p/d4' }, undefined];
    assert.deepEqual(await read({ product: 'p' }), readings);
    await writeSheet([['device', 'time', 't="e"><v>#REF!</v>'], ...rows]);
    await assert.rejects(readDevices(), /cell C1 has the error #REF!/);
    await assert.rejects(read({ product: 'p' }), /cell C1 has the error #REF!/);
  });

  it('keeps the leading zeros that a format shows in an id, and keeps such a value numeric', async () => {
    const formats = ['00000', '&quot;SN&quot;00\\-00;@', '0.00', '00'];
    const ids = ['s="1"><v>42</v>', 's="2"><v>42</v>', 's="3"><v>42</v>', 's="4"><v>123</v>'];
    const rows = ids.map((id) => [id, '2026-01-31T08:00Z', 's="1"><v>7</v>']);
    await writeSheet([['device', 'time', 'limit'], ...rows], formats);
    const devices = ['p/00042', 'p/SN00-42', 'p/42', 'p/123'];
    assert.deepEqual(
      await readDevices(),
      devices.map((device) => [device, 7]),
    );
    assert.deepEqual(
      await read({ product: 'p' }),
      devices.map((device) => Object.assign(point({ limit: 7 }), { device })),
    );
  });

  it('yields readings with exact times in the given zone, and reports the rows of invalid ones', async () => {
    for (const decimalComma of [false, true]) {
      const [first, second, ...faults] = await read({ sheet: 'Readings', zone: 'Europe/Berlin', decimalComma });
      const [device, firstMs] = ['boiler/b1', Date.parse('2026-01-31T00:10+01:00')];
      assert.deepEqual(first, {
        device,
        timeMs: firstMs,
        properties: { 'temperature °C': 21.5, on: true, mode: 'eco, "night"' },
      });
      assert.deepEqual(second, {
        device,
        timeMs: firstMs + 600_000,
        properties: { 'temperature °C': 1e-7, on: false },
      });
      assert.match(faults.join('\n'), /^6: a spreadsheet has rounded the device .*\n7: .*warm.* is no number/);
    }
  });

  it('selects the only sheet with readings, guesses no time zone, and reports corruption', async () => {
    assert.deepEqual(await read({}), await read({ sheet: 'Readings' }));
    await assert.rejects(openDeviceFile(path, {}), /give --sheet with one of these sheets: Readings, Devices$/);
    assert.match(String((await read({ sheet: 'Readings' }))[0]), /names no time zone/);
    await writeFile(path, openpyxlFile.subarray(0, 900));
    await assert.rejects(read({}), /is not a workbook of the type .xlsx, or is corrupt/);
  });

  it('reads the dates of Strict Open XML the same in every system time zone', async () => {
    const times = ['2026-01-31T00:09:59.99999979045245275', '2026-01-31', '2026-01-31T08:00:00Z'];
    const rows = [
      ['time', 'x', 'y'].map((title, at) => `<c r="${'ABC'[at]}1" t="str"><v>${title}</v></c>`).join(''),
      ...times.map(
        (time, at) =>
          `<c r="A${at + 2}" t="d"><v>${time}</v></c><c r="B${at + 2}"><v>1</v></c><c r="C${at + 2}" t="d"/>`,
      ),
    ].map((cells, at) => `<row r="${at + 1}">${cells}</row>`);
    const [parts, name] = [unzipSync(openpyxlFile), 'xl/worksheets/sheet1.xml'];
    const sheet = strFromU8(parts[name] ?? assert.fail(name)).replace(
      /(?<=<sheetData>).*(?=<\/sheetData>)/s,
      rows.join(''),
    );
    await writeFile(path, zipSync({ ...parts, [name]: strToU8(sheet) }));
    const { TZ } = process.env;
    process.env['TZ'] = 'Asia/Tokyo';
    try {
      assert.deepEqual(
        await read({ sheet: 'Readings', device: 'p/a', zone: 'Europe/Berlin' }),
        ['00:10+01:00', '00:00+01:00', '08:00Z'].map((time) => ({
          device: 'p/a',
          timeMs: Date.parse(`2026-01-31T${time}`),
          properties: { x: 1 },
        })),
      );
    } finally {
      if (TZ === undefined) delete process.env['TZ'];
      else process.env['TZ'] = TZ;
    }
  });

  it('may have cells without addresses, prefixed tags, and either spelling of the date system', async () => {
    for (const [flag, days] of [
      ['true', 44_591],
      ['1', 44_591],
      ['false', 46_053],
    ] as const) {
      const cells = [`s="1"><v>${days}</v>`, `s="2"><v>${1 / 3}</v>`, '><v>1.125</v>', '2,5'];
      await writeSheet([['Date', 'Time', 't', 'u'], cells], ['yyyy-mm-dd', 'hh:mm']);
      const parts = unzipSync(await readFile(path));
      const change = (name: string, edit: (xml: string) => string): void => {
        parts[name] = strToU8(edit(strFromU8(parts[name] ?? assert.fail(name))));
      };
      change('xl/worksheets/sheet1.xml', (xml) => xml.replaceAll(/ r="\w+"/g, '').replaceAll(/<\/?/g, '$&x:'));
      change('xl/workbook.xml', (xml) => xml.replace('<workbookPr', `$& date1904="${flag}"`));
      await writeFile(path, zipSync(parts));
      assert.deepEqual(await read({ device: 'p/a', zone: 'UTC' }), [point({ t: 1.125, u: 2.5 })]);
    }
  });

  it('may end with many formatted empty rows', async () => {
    const options = { sheet: 'Readings', zone: 'UTC' };
    const expected = await read(options);
    const [parts, name] = [unzipSync(openpyxlFile), 'xl/worksheets/sheet1.xml'];
    const empty = Array.from({ length: 20_000 }, (_, at) => `<row r="${1_000_000 + at}" ht="12.8"/>`).join('');
    const sheet = strFromU8(parts[name] ?? assert.fail(name)).replace('</sheetData>', `${empty}$&`);
    await writeFile(path, zipSync({ ...parts, [name]: strToU8(sheet) }, { level: 0 }));
    assert.deepEqual(await read(options), expected);
  });

  it('yields devices with all digits of their ids, or rejects them', async () => {
    const found: string[] = [];
    for await (const row of (await openDeviceFile(path, { sheet: 'Devices', product: 'p' })).rows) {
      found.push('fault' in row ? `line ${row.line}` : `${row.device} ${row.entry.labels?.['site']}`);
    }
    assert.deepEqual(found, ['p/007 Köln', 'p/861234567890123 north', 'line 4']);
  });
});

describe('a file with semicolons', () => {
  const file = 'device;time;x;y\np/a;2026-01-31T08:00Z;1.250;';

  const next = '\np/a;2026-01-31T08:00Z;';

  it('does not guess whether a dot among integers is a thousands separator', async () => {
    assert.match(String(await fromCsv(`${file}${next}980`)), /^2: x: 1.250 has two meanings.*--decimal-point/);
    assert.deepEqual(await fromCsv(`${file}${next}980`, { decimalPoint: true }), [
      point({ x: 1.25 }),
      point({ x: 980 }),
    ]);
    assert.deepEqual(await fromCsv(`${file}0.125${next}980`), [point({ x: 1.25, y: 0.125 }), point({ x: 980 })]);
  });

  it('reads a column that always has three decimals, and warns unless another number shows the decimal separator', async () => {
    for (const [y, warning] of [
      [7, /^warning: x: 1.250 is read with a decimal point/],
      [0.5, /^$/],
    ] as const) {
      const opened = await openCsv(`${file}${y}${next}12.345`);
      assert.deepEqual(await readRows(opened), [point({ x: 1.25, y }), point({ x: 12.345 })]);
      assert.match(opened.notes.find((note) => note.includes('1.250')) ?? '', warning);
    }
  });
});

describe('an export of another system', () => {
  const local = { device: 'p/a', zone: 'Europe/Berlin' };
  const timesOf = async (times: readonly string[], options: FileOptions = {}): Promise<unknown[]> => {
    const rows = await fromCsv(
      `when,t\n${times.map((time) => `${time},1\n`).join('')}`,
      { ...local, ...options },
      4096,
    );
    return rows.map((row) => (typeof row === 'string' ? row : (row as HistoryPoint).timeMs));
  };

  for (const [text, options] of [
    ['Date/time UTC,t\n2026-01-31 08:00,2', { zone: undefined }],
    ['Time (GMT),t\n2026-01-31 09:00,2'],
    ['"Date Time, GMT-04:00",t\n1/31/26 04:00:00 AM,2', { zone: undefined }],
    ['"Hour\nStart",t\n31 Jan 2026 09:00,2'],
    ['t, Start, End\n2, 2026-01-31T08:00Z, 2026-01-31T08:30Z'],
    ['Name,Hall\nFrom,2026-01-01\n\nDATE,START TIME,END TIME,t\n31-01-2026,09:00,09:14,$2.00'],
    ['Datum;Uhrzeit;t\n31.01.26;09:00;2,000'],
    ['MESS_DATUM;t\n2026013109;2'],
    ['t,ts\n2,1769846400'],
    ['"date","t"\n"1","2026-01-31 09:00:00",2'],
    ['entity_id,state,last_changed\nt,2,2026-01-31T08:00Z'],
    ['date,t\n46053.375,2', { dateFormat: 'days1900' }],
    ['a,b,t\n09:00,2026-01-31,2', { timeColumn: ['a', 'b'] }],
    ['day,Register,V,V\n2026-01-31 09:00,t,1,2', { rename: { Register: 'property', 'V (2)': 'value' } }],
  ] satisfies [string, FileOptions?][]) {
    it(`is read as ${JSON.stringify(text)}`, async () => {
      assert.deepEqual(await fromCsv(text, { ...local, ...options }), [point({ t: 2 })]);
    });
  }

  it('reads the tables of InfluxDB', async () => {
    const head = '#group,false,false,true,false,false,true,true\n,result,table,_start,_time,_value,_field,type\n';
    const row = `,,0,2026-01-01T00:00:00Z,${timeToText(timeMs)}`;
    const text = `${head}${row},2,t,a\n\n${head}${row},eco,mode,b\n`;
    assert.deepEqual(await fromCsv(text, local), [point({ t: 2 }), point({ mode: 'eco' })]);
    assert.deepEqual(await fromCsv(text, { ...local, rename: { type: 'property' } }), [
      point({ a: 2 }),
      point({ b: 'eco' }),
    ]);
    assert.deepEqual(await fromCsv(`,result,table,_start,_time,t\n${row},2`, local), [point({ t: 2 })]);
    await assert.rejects(openCsv(`${text}${row},3,t,b`, local), /would mix two series.*--prefix-column type/);
    const other = `${text}${head.replace('_field,type', 'type,_field')}${row},3,a,u`;
    assert.deepEqual((await fromCsv(other, local))[2], point({ u: 3 }));
  });

  it('names the flag that resolves an ambiguity, before it yields a row', async () => {
    for (const [text, flag] of [
      ['sent,stored,t\n2026-01-31,2026-02-01,1', /--time-column with one of sent, stored$/],
      ['day,t\n01/02/2026,1\n02/02/2026,1', /2026-02-01 \(dmy\) or 2026-01-02 \(mdy\).*--date-format/],
      ['day,t\n01/02/2026,1\n13/02/2026,1\n02/13/2026,1', /different orders.*--date-format/],
      ['day,meter,t\n2026-01-31,a,1\n2026-01-31,b,2', /line 3.*--rename/],
      ['day,t\n31/12/14,1\n31/12/25,2', /2014-12-31 \(dmy\) or 2031-12-14 \(ymd\).*--date-format/],
      ['day,t\n14/12/31,1\n25/12/31,2', /--date-format/],
      ['time,property,channel,value\n2026-01-31,t,1,20\n2026-01-31,t,2,30', /line 3 would overwrite.*channel/],
    ] as const) {
      await assert.rejects(openCsv(text, local), flag);
    }
    assert.deepEqual(await timesOf(['01/02/2026 09:00'], { dateFormat: 'mdy' }), [Date.parse('2026-01-02T08:00Z')]);
  });

  it('infers the order of day and month even from its last row', () =>
    fc.assert(
      fc.property(fc.array(fc.nat(700)), fc.constantFrom('$3/$2/$1', '$2/$3/$1', '$2-$3-$1'), async (days, form) => {
        const timesMs = [...days, 0].map((day) => timeMs + day * 86_400_000);
        assert.deepEqual(
          await timesOf(timesMs.map((ms) => timeToText(ms).replace(/(\d+)-(\d+)-(\d+)/, form))),
          timesMs,
        );
      }),
      fuzzRuns(20),
    ));

  it('suggests --unit for values with units, and converts only their prefixes', async () => {
    const text = `time,t,p\n${timeMs},21.5 °C,950 W\n${timeMs},-3°C,1.005 kW\n${timeMs},70 °F,1 W`;
    const file = await openCsv(text, { ...local, unit: { q: 'W' } });
    assert.match(file.notes.join(), /give --unit 't=°C' --unit 'p=W',warning: .* property q/);
    assert.deepEqual((await readRows(file))[0], point({ t: '21.5 °C', p: '950 W' }));
    assert.deepEqual(await fromCsv(text, { ...local, unit: { t: '°C', p: 'W' } }), [
      point({ t: 21.5, p: 950 }),
      point({ t: -3, p: 1005 }),
      "4: t: --unit cannot convert '70 °F' to °C",
    ]);
  });

  it('yields the same number for each spelling of its unit', () =>
    fc.assert(
      fc.property(fc.integer(), async (p) => {
        const cells = [`${p}`, `${p}e0`, `${p}W`, `${p / 1000} kW`, `${p * 1000} mW`];
        const text = `time,p\n${cells.map((cell) => `${timeMs},${cell}\n`).join('')}`;
        assert.deepEqual(
          await fromCsv(text, { ...local, unit: { p: 'W' } }),
          cells.map(() => point({ p })),
        );
      }),
      fuzzRuns(20),
    ));

  it('infers the decimal separator even from its last row', () =>
    fc.assert(
      fc.property(
        fc.array(fc.integer({ min: -1e7, max: 1e7 })),
        fc.constantFrom('en', 'de', 'fr', 'de-CH'),
        async (eighths, locale) => {
          const numbers = [1250, ...eighths.map((one) => one / 8), 1000.5];
          const rows = numbers.map((t) => `${timeMs}\t${t.toLocaleString(locale)}\n`);
          assert.deepEqual(
            await fromCsv(`time\tt\n${rows.join('')}`, local),
            numbers.map((t) => point({ t })),
          );
        },
      ),
      fuzzRuns(20),
    ));

  it('infers the order of day and month from the header, unless a flag or a date contradicts it', async () => {
    for (const [text, options] of [
      ['Time(DD/MM/YYYY H:mm:ss),t\n10/12/2026 9:00:00,2'],
      ['Date (mm.dd.yy),t\n12.10.26 9:00,2'],
      ['Time(DD/MM/YYYY),t\n12/10/2026 9:00,2', { dateFormat: 'mdy' }],
      ['Time(DD/MM/YYYY),t\n12/10/2026 9:00,2\n12/13/2026 9:00,2'],
    ] satisfies [string, FileOptions?][]) {
      const [first] = await fromCsv(text, { ...local, ...options });
      assert.deepEqual(first, { ...point({ t: 2 }), timeMs: Date.parse('2026-12-10T08:00Z') }, text);
    }
  });

  it('does not mistake the days of one month for years', async () => {
    assert.deepEqual(await timesOf(['14/01/26 09:00', '31/01/26 09:00']), [timeMs - 17 * 86_400_000, timeMs]);
  });

  it('reads whole hours from a named column, but not period numbers', async () => {
    const text = 'Date,Hour,t\n2026-01-31,9,2\n2026-01-31,';
    for (const timeColumn of [
      ['Date', 'Hour'],
      ['Hour', 'Date'],
    ]) {
      const options = { ...local, timeColumn };
      const file = await openCsv(`${text}24,3`, options);
      assert.deepEqual(await readRows(file), [
        point({ t: 2 }),
        { ...point({ t: 3 }), timeMs: Date.parse('2026-01-31T23:00Z') },
      ]);
      assert.match(file.notes.join(), /hour 1 is read as 01:00/);
      assert.doesNotMatch((await openCsv(`${text}0,3`, options)).notes.join(), /warning/);
      assert.match(String(await fromCsv(`${text}48,3`, options)), /^2: write the time.*3: write the time/);
    }
  });

  it('does not multiply a column by 1,000 for one stray separator', async () => {
    for (const cells of [
      ['1.250', '2.375', '1,5'],
      ['1,250', '2,375', '1.5'],
      ['1.250', '2.375', ';1,5'],
    ]) {
      const rows = await fromCsv(`time;t;u\n${cells.map((cell) => `${timeMs};${cell}\n`).join('')}`, local);
      assert.match(rows.slice(0, 2).join(), /^2: t: 1.250 has two meanings.*3: t: 2.375 has two meanings/);
    }
  });

  it('keeps both hours of the night in which the clocks go back, in either order of the rows', async () => {
    for (const stepMs of [900_000, 3_600_000]) {
      const timesMs = Array.from({ length: 16 }, (_, at) => Date.parse('2026-10-24T23:00Z') + at * stepMs);
      for (const sorted of [timesMs, timesMs.toReversed()]) {
        assert.deepEqual(
          await timesOf(sorted.map((ms) => new Date(ms).toLocaleString('sv', { timeZone: local.zone }))),
          sorted,
        );
      }
    }
    assert.match(String(await timesOf(['2026-10-25 02:30'])), /--repeated-hour/);
    assert.deepEqual(await timesOf(['2026-10-25 02:30'], { repeatedHour: 'second' }), [
      Date.parse('2026-10-25T01:30Z'),
    ]);
  });

  it('reads the abbreviation of a zone if --zone confirms it', async () => {
    assert.deepEqual(await timesOf(['2026-01-31 09:00:00 CET', '2026-10-25 02:30 CET', '2026-10-25 02:30 CEST']), [
      timeMs,
      Date.parse('2026-10-25T01:30Z'),
      Date.parse('2026-10-25T00:30Z'),
    ]);
    assert.deepEqual(await timesOf(['31-Jan-26 3:00:00 AM EST'], { zone: 'America/New_York' }), [timeMs]);
    assert.deepEqual(await timesOf(['2026-01-31 16:00 CST'], { zone: 'Asia/Shanghai' }), [timeMs]);
    for (const time of ['2026-01-31 09:00 EST', '2026-07-31 09:00 CET', '2026-01-31 09:00 XYZ']) {
      assert.match(String(await timesOf([time])), /^2: .*--zone/);
    }
    assert.match(String(await timesOf(['2026-01-31 09:00 CET'], { zone: undefined })), /^2: .*--zone/);
  });

  it('reports the detected format, and the rows that it skips', async () => {
    const file = await openCsv('Datum;t\n;kWh\n31.01.2026 09:00;1.200,5\nTotal;1.200,5', local);
    assert.deepEqual(file.notes, readNamedBlock('docs/guide/history.md', 'understood').trim().split('\n').slice(1));
    assert.deepEqual(await readRows(file), ['2: units', point({ t: 1200.5 }), '4: totals']);
  });

  it('is read from a pipe, also with gzip', async () => {
    const text = Buffer.from(`day,t\n${'31/01/2026 09:00,2\n'.repeat(300)}`);
    for (const bytes of [text, gzipSync(text)]) {
      let at = 0;
      const read = async (target: Uint8Array): Promise<object> => {
        const bytesRead = bytes.copy(target, 0, at, at + 30);
        at += bytesRead;
        return { bytesRead };
      };
      const pipe = { read, stat: async () => ({ size: 0, isFile: () => false }) } as unknown as FileHandle;
      assert.deepEqual(
        await readRows(await openReadingsFile(pipe, local)),
        Array.from({ length: 300 }, () => point({ t: 2 })),
      );
    }
  });
});
