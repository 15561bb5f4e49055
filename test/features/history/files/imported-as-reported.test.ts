import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join as joinPath } from 'node:path';
import * as fc from 'fast-check';
import { strToU8, unzipSync, zipSync } from 'fflate';
import { parquetWriteBuffer } from 'hyparquet-writer';
import { timeToText } from '../../../../src/base/date-text.ts';
import { readField } from '../../../../src/base/errors.ts';
import { mergeByPath } from '../../../../src/base/value-paths.ts';
import type { ProductModel, ValueModel } from '../../../../src/features/devices/api/product.ts';
import { checkPoint } from '../../../../src/features/history/query/check-point.ts';
import { makeCommandLine } from '../../../cli/cli-fixture.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';
import { makeFolder } from '../../../io/storage/real-folder.ts';
import { join, put, startBrokers } from '../../devices/network/listeners/fleet-site.ts';
import { Site } from '../../devices/network/listeners/site.ts';
import { openpyxlFile } from './openpyxl-file.ts';

type Scalar = number | string | boolean;
/** The values of one report, by the titles of `columns`. */
type Row = { readonly timeMs: number; readonly values: Readonly<Record<string, Scalar | undefined>> };

const properties: Record<string, ValueModel> = {
  'pm2.5': { type: 'number', unit: 'ug/m3' },
  power: { type: 'integer', unit: 'W' },
  humidity: { type: 'number', unit: '%RH' },
  cost: { type: 'number', unit: 'USD' },
  firmware: { type: 'text' },
  on: { type: 'boolean' },
  padded: { type: 'integer' },
  serviced: { type: 'time' },
  phases: { type: 'list', items: { type: 'number' } },
  motor: { type: 'object', fields: { 'v1.2': { type: 'text' }, rpm: { type: 'number' } } },
};
const product: ProductModel = { name: 'air', timeField: 'ts', properties };

const decimals = fc.integer({ min: -1e7, max: 1e7 }).map((count) => count / 1000);
const codes = fc.oneof(
  fc.constantFrom('1.10', '2.0', '007', '1e3', 'true', '1,250', '950 W', 'eco', '8949020000012345678', 'a "b"'),
  fc.constantFrom('NA', 'n/a', '-', 'None', 'null', 'NaN', '\\N', 'unknown', '5 %', '$5'),
  fc.constantFrom(' pad ', ' left', 'right ', ' ', ' a "b" '),
  fc.nat().map(String),
);
/** What devices send for each column. Many send a boolean as 0 or 1, a time in seconds, or a number as a string. */
const columns: Record<string, fc.Arbitrary<Scalar>> = {
  'pm2.5': decimals,
  power: fc.nat(1e6),
  humidity: fc.nat(100),
  cost: fc.nat(999),
  firmware: codes,
  on: fc.constantFrom(0, 1),
  padded: fc.nat(999).map((count) => String(count).padStart(4, '0')),
  serviced: fc.integer({ min: 1.5e9, max: 1.8e9 }),
  phases: fc.array(fc.nat(400), { maxLength: 3 }).map((list) => `[${list.join(', ')}]`),
  'motor.v1.2': codes,
  'motor.rpm': decimals,
  undeclared: fc.boolean(),
};
const titles = Object.keys(columns);
const reports = fc.array(fc.record(columns, { requiredKeys: ['power'] }), { minLength: 1, maxLength: 5 });

function toReport({ timeMs, values }: Row): unknown {
  return Object.entries(values).reduce<unknown>(
    (report, [title, value]) =>
      mergeByPath(
        report,
        title.startsWith('motor.')
          ? { motor: { [title.slice('motor.'.length)]: value } }
          : { [title]: title === 'phases' ? JSON.parse(String(value)) : value },
      ),
    { ts: timeMs },
  );
}

const toCsv = (rows: readonly (readonly (Scalar | undefined)[])[]): string =>
  rows
    .map((cells) =>
      cells.map((cell) =>
        String(cell ?? '').replace(/^(?:.*[",].*| .*|.* )$/, (all) => `"${all.replaceAll('"', '""')}"`),
      ),
    )
    .join('\n');
const toCells = ({ values }: Row): readonly (Scalar | undefined)[] => titles.map((title) => values[title]);
const toWide = (rows: readonly Row[]): (Scalar | undefined)[][] => [
  ['time', ...titles],
  ...rows.map((row) => [timeToText(row.timeMs), ...toCells(row)]),
];
const withUnits = ({ timeMs, values }: Row): Row => ({
  timeMs,
  values: {
    ...values,
    power: `${(Number(values['power']) / 1000).toFixed(4)} kW`,
    ...('pm2.5' in values && { 'pm2.5': `${Number(values['pm2.5']).toFixed(4)} µg/m³` }),
    ...('humidity' in values && { humidity: `${values['humidity']} %` }),
    ...('cost' in values && { cost: `$${values['cost']}` }),
  },
});

function toWorkbook(rows: readonly Row[]): Uint8Array {
  const xml = toWide(rows).map((cells, row) => {
    const all = cells.map((cell, at) => {
      const type = typeof cell === 'number' ? 'n' : typeof cell === 'boolean' ? 'b' : 'str';
      const text = typeof cell === 'boolean' ? Number(cell) : cell;
      return cell === undefined
        ? ''
        : `<c r="${String.fromCodePoint(65 + at)}${row + 1}" t="${type}"><v>${text}</v></c>`;
    });
    return `<row r="${row + 1}">${all.join('')}</row>`;
  });
  const toSheet = (data: string): Uint8Array => strToU8(`<worksheet><sheetData>${data}</sheetData></worksheet>`);
  const sheets = { 'xl/worksheets/sheet1.xml': toSheet(xml.join('')), 'xl/worksheets/sheet2.xml': toSheet('') };
  return zipSync({ ...unzipSync(openpyxlFile), ...sheets }, { level: 0 });
}

function toParquet(rows: readonly Row[]): Uint8Array {
  const columnData = titles.flatMap((name) => {
    const data = rows.map(({ values }) => values[name] ?? null);
    return data.some((value) => value !== null) ? { name, data } : [];
  });
  const time = { name: 'time', data: rows.map(({ timeMs }) => new Date(timeMs)) };
  return new Uint8Array(parquetWriteBuffer({ columnData: [time, ...columnData] }));
}

function toInflux2(rows: readonly Row[]): string {
  const types: Record<string, string> = { number: 'double', string: 'string', boolean: 'boolean' };
  return toCsv(
    rows.flatMap(({ timeMs, values }) =>
      Object.entries(values).flatMap(([field, value]) => [
        ['#datatype', 'string', 'long', 'dateTime:RFC3339', types[typeof value], 'string', 'string'],
        ['', 'result', 'table', '_time', '_value', '_field', '_measurement'],
        ['', '', 0, timeToText(timeMs), value, field, 'air'],
        [],
      ]),
    ),
  );
}

const formats: Record<string, (rows: readonly Row[]) => string | Uint8Array> = {
  'wide CSV': (rows) => toCsv(toWide(rows)),
  'wide CSV with units': (rows) => toCsv(toWide(rows.map(withUnits))),
  'long CSV': (rows) =>
    toCsv([
      ['time', 'property', 'value'],
      ...rows.flatMap(({ timeMs, values }) => Object.entries(values).map((pair) => [timeMs, ...pair])),
    ]),
  workbook: toWorkbook,
  Parquet: toParquet,
  'InfluxDB 1': (rows) =>
    toCsv([
      ['name', 'tags', 'time', ...titles],
      ...rows.map((row) => ['air', 'floor=1', `${row.timeMs}000000`, ...toCells(row)]),
    ]),
  'InfluxDB 2': toInflux2,
};

describe('an import into a product', () => {
  const disk = makeFolder();
  after(() => disk.remove());

  /** Runs the command, and returns what it writes and prints. */
  async function runImport(content: string | Uint8Array, device: string, model = product, ...flags: string[]) {
    const { terminal, guest, run } = makeCommandLine();
    const points: ReturnType<typeof checkPoint>[] = [];
    guest.invoke = async (_service, method, input) => {
      if (method === 'products') return [model];
      const written = readField(input, 'points');
      assert.ok(Array.isArray(written));
      points.push(...written.map((point) => checkPoint(point)));
      return { points: written.length, faults: [] };
    };
    const file = joinPath(disk.path, 'readings');
    writeFileSync(file, content);
    const code = await run('readings', 'import', file, '--device', device, ...flags);
    return { code, points, properties: points.map((point) => point.properties), notes: terminal.notes.join('\n') };
  }

  it('stores, from each format, what the same reports store live @slow', async () => {
    const site = await Site.openWith({ data: 'data', history: true });
    await startBrokers(site, { logins: [{ kind: 'devices' }] });
    await site.deploy(JSON.stringify({ kind: 'product', ...product }));
    const { history, parts } = site.node('a');
    const read = async (device: string): Promise<unknown> => {
      const { items } = await site.load(history.points({ devices: [device], from: '1d' }));
      return items.map(({ timeMs, properties: stored }) => [timeMs, { ...stored }]);
    };
    let count = 0;
    await fc.assert(
      fc.property(reports, async (generated) => {
        const startMs = Math.floor(parts.clock.wallMs()) - 3_600_000;
        const rows = generated.map((values, at) => ({ timeMs: startMs + 1000 * at, values }));
        const live = `air/live${(count += 1)}`;
        await put(site, live, { secrets: { password: 'pw' } });
        const device = await join(site, `${live}:pw`);
        for (const row of rows) await device.say(`${live}/report`, toReport(row));
        const reported = await read(live);
        assert.equal(readField(reported, 'length'), rows.length);
        for (const [at, [name, write]] of Object.entries(formats).entries()) {
          const { code, points, notes } = await runImport(write(rows), `${live}-${at}`, product, '--decimal-point');
          assert.equal(code, 0, `${name}: ${notes}`);
          await site.load(history.write(points));
          assert.deepEqual([name, await read(`${live}-${at}`)], [name, reported]);
        }
      }),
      fuzzRuns(20),
    );
  });

  it('refuses the rows that the product would refuse, and units that it cannot convert', async () => {
    const strict = {
      name: 'air',
      ifInvalid: 'refuse',
      properties: { t: { type: 'number', unit: 'Cel', max: 90 } },
    } as const;
    const text = 'time,t\n1769846400,21 ℃\n1769846401,99\n1769846402,70 °F';
    const { properties: stored, notes } = await runImport(text, 'air/a', strict);
    assert.deepEqual(stored, [{ t: 21 }]);
    assert.match(notes, /:3: t is 99, above the maximum 90.*\n.*:4: t: .*cannot be converted to °C/);
    assert.deepEqual((await runImport(text, 'air/a', { ...strict, ifInvalid: 'count' })).properties, [
      { t: 21 },
      { t: 99 },
    ]);
  });

  it('accepts a percent or currency sign only if it stands for the declared unit', async () => {
    const cells = ['5 %', '5%', '$5', '5 €', '5'];
    const text = `time,x\n${cells.map((cell, at) => `${1_769_846_400 + at},${cell}`).join('\n')}`;
    for (const [unit, accepted, ...flags] of [
      ['W', ['5']],
      ['Cel', ['5']],
      ['percent', ['5 %', '5%', '5']],
      ['USD', ['$5', '5']],
      ['EUR/kWh', ['5 €', '5']],
      ['€', ['5 €', '5']],
      ['dollar', ['$5', '5'], '--unit', 'x=$'],
    ] as const) {
      const model = { name: 'air', properties: { x: { type: 'number', unit } } } as const;
      const { points, notes } = await runImport(text, 'air/a', model, ...flags);
      const stored = points.map(({ timeMs }) => cells[timeMs / 1000 - 1_769_846_400]);
      assert.deepEqual([unit, stored], [unit, accepted]);
      assert.equal(notes.match(/cannot (?:be converted|convert)/g)?.length, cells.length - accepted.length);
    }
  });

  it('trims a cell unless it is quoted and declared as text', async () => {
    const text = 'time,firmware,mode,power\n1769846400, NA , NA ,NA\n1769846401," a "," a "," 1 "\n1769846402,,a ,';
    const { properties: stored } = await runImport(text, 'air/a');
    assert.deepEqual(stored, [{ firmware: 'NA' }, { firmware: ' a ', mode: 'a', power: 1 }, { mode: 'a' }]);
  });

  it('restores the values of an export as they were, although the product has changed', async () => {
    const text = "time,property,value,type\n1769846400,on,1,number\n1769846401,pm2\\.5,'007,text";
    const { properties: stored } = await runImport(text, 'air/a', { ...product, ifInvalid: 'refuse' });
    assert.deepEqual(stored, [{ on: 1 }, { 'pm2\\.5': '007' }]);
  });

  it('warns of a name with a dot between digits that no product declares', async () => {
    const { properties: stored, notes } = await runImport('time,pm1.0,a.b\n1769846400,1,2', 'air/a');
    assert.deepEqual(stored, [{ 'pm1.0': 1, 'a.b': 2 }]);
    assert.deepEqual(notes.match(/the dot in \S+|write \S+/g), ['the dot in pm1.0', 'write pm1\\.0']);
  });
});
