/**
 * InfluxDB 1.6.7 wrote the files in test/fixtures/influxdb-1.6 from `points.txt`: those named `cli` with
 * `influx -format csv`, and those named `http` for `/query` with `Accept: application/csv`. The queries were:
 *
 * - `cli`, `http`: `SELECT * FROM temperature, humidity`
 * - `cli-grouped`: the same with `GROUP BY *` and `-precision rfc3339`
 * - `cli-all`, `http-all`: all measurements, with `GROUP BY *`
 * - `cli-two`, `http-two`: `SELECT * FROM status; SELECT * FROM temperature`
 * - `cli-power`: `SELECT * FROM power`
 *
 * No InfluxDB wrote the files of version 2. They follow the page "Annotated CSV" of its manual.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { ProductModel } from '../../../../src/features/devices/api/product.ts';
import type { FileOptions } from '../../../../src/features/history/files/file-options.ts';
import { readCsv } from '../../../../src/features/history/files/read-csv.ts';

const fixture = (name: string): string => readFileSync(`test/fixtures/influxdb-1.6/${name}.txt`, 'utf8');

/** Reads a file into the values of each device and property. `faults` has the bad rows. */
async function read(
  text: string,
  options: FileOptions = {},
  surveyLength = Infinity,
): Promise<{ series: Record<string, unknown[]>; notes: string }> {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (const line of text.split(/(?<=\n)/)) yield Buffer.from(line);
  }
  const file = await readCsv({ read: chunks, surveyLength }, { product: 'p', ...options });
  const series: Record<string, unknown[]> = {};
  for await (const rows of file.rows) {
    for (const row of rows) {
      if ('fault' in row) (series['faults'] ??= []).push(row.fault);
      if (!('point' in row) || row.point === undefined) continue;
      for (const [path, value] of Object.entries(row.point.properties)) {
        (series[`${row.point.device.slice(2)} ${path}`] ??= []).push(value);
      }
    }
  }
  return { series, notes: file.notes.join('\n') };
}

const dusty: ProductModel = { name: 'p', properties: { 'pm2.5': { type: 'number' } } };
const climate = { 'r1 humidity': [64, 65], 'r1 temperature': [21.5, 21.7], 'r 2,b temperature': [19] };
const status = (prefix: string): object => ({
  [`r1 ${prefix}firmware`]: ['1.10', '2.0'],
  [`r1 ${prefix}on`]: [true, false],
  [`r1 ${prefix}pm2.5`]: [12.125, 13],
  [`r1 ${prefix}starts`]: [7, 8],
});

describe('an export of InfluxDB 1', () => {
  for (const name of ['cli', 'http', 'cli-grouped']) {
    it(`is refused if it would mix measurements, and keeps them apart with the flag that it names: ${name}`, async () => {
      await assert.rejects(read(fixture(name)), /of p\/r1 would mix two series.*--prefix-column name /);
      const skipColumn = name === 'cli-grouped' ? [] : ['floor'];
      assert.deepEqual((await read(fixture(name), { prefixColumn: ['name'], skipColumn })).series, climate);
    });
  }

  for (const name of ['cli-all', 'http-all']) {
    it(`has its tags found, and its strings and numbers told apart: ${name}`, async () => {
      await assert.rejects(read(fixture(name), { prefixColumn: ['name'] }), /phase "a" and "b".*--prefix-column phase/);
      const { series } = await read(fixture(name), { prefixColumn: ['name', 'phase'] });
      assert.deepEqual(series, {
        ...climate,
        ...status('status.'),
        'r1 power.a.watts': [100],
        'r1 power.b.watts': [200],
      });
      const merged = await read(fixture(name), { prefixColumn: ['name'], skipColumn: ['phase'] });
      assert.deepEqual(merged.series['r1 power.watts'], [100, 200]);
      assert.doesNotMatch(merged.notes, /which columns are tags|time of an earlier one/);
    });
  }

  for (const name of ['cli-two', 'http-two']) {
    it(`may have tables with different columns: ${name}`, async () => {
      const { series } = await read(fixture(name), { skipColumn: ['floor'] });
      assert.deepEqual(series, { ...status(''), 'r1 value': [21.5, 21.7], 'r 2,b value': [19] });
    });
  }

  it('keeps the names of live reports with the rename that the refusal names', async () => {
    const air = 'name,tags,time,pm2.5,value\nair,device=r1,1769846400000000000,12.5,21.5\n';
    const other = 'name,tags,time,value\nstatus,device=r1,1769846400000000000,55\n';
    await assert.rejects(
      read(air + other),
      /live reports, export each name separately, and give --rename 'value=PROPERTY'/,
    );
    await assert.rejects(read(air + other, { rename: { value: 't' } }), /--rename 'value=PROPERTY'/);
    const { series } = await read(air, { products: [dusty], rename: { value: 'temperature' } });
    assert.deepEqual(series, { 'r1 pm2\\.5': [12.5], 'r1 temperature': [21.5] });
  });

  it('keeps the dot of a declared name below a prefix, and warns of an undeclared one by its column', async () => {
    const options = { prefixColumn: ['name', 'phase'] };
    const declared = await read(fixture('cli-all'), { ...options, products: [dusty] });
    assert.deepEqual(declared.series[String.raw`r1 status.pm2\.5`], [12.125, 13]);
    assert.doesNotMatch(declared.notes, /the dot/);
    assert.match((await read(fixture('cli-all'), options)).notes, /the dot in pm2\.5 .* write pm2\\\.5$/m);
  });

  it('gets a warning if its tags look like fields', async () => {
    assert.match((await read(fixture('cli-power'))).notes, /warning: .*GROUP BY \*, or give --prefix-column/);
    const { series } = await read(fixture('cli-power'), { prefixColumn: ['phase'] });
    assert.deepEqual(series, { 'r1 a.watts': [100], 'r1 b.watts': [200] });
  });

  it('is not confused with another table that begins with a name and a time', async () => {
    const table = 'name,time,t\nhall,2026-01-31T09:00+01:00,21.50\n';
    const { series } = await read(table + table, { device: 'a' });
    assert.deepEqual(series, { 'a name': ['hall', 'hall'], 'a t': [21.5, 21.5] });
  });
});

/** A table with the tag `device`, and further tags. Its rows are a minute apart, and those of two tables a second. */
function toTable(second: number, [measurement, field, type]: string[], values: string[], tags: object = {}): string {
  const more = (cell: string): string => `,${cell}`.repeat(Object.keys(tags).length);
  const rows = values.map((value, at) =>
    [
      '',
      '',
      second,
      `2026-01-31T08:0${at}:0${second}Z`,
      value,
      field,
      measurement,
      'r1',
      ...Object.values(tags),
    ].join(),
  );
  return [
    `#group,false,false,false,false,true,true,true${more('true')}`,
    `#datatype,string,long,dateTime:RFC3339,${type},string,string,string${more('string')}`,
    `#default,_result,,,,,,${more('')}`,
    [',result,table,_time,_value,_field,_measurement,device', ...Object.keys(tags)].join(),
    ...rows,
    '\r\n',
  ].join('\r\n');
}

describe('an export of InfluxDB 2', () => {
  const measurements =
    toTable(0, ['temperature', 'value', 'double'], ['21.5', '21.7']) +
    toTable(3, ['humidity', 'value', 'long'], ['64', '65'], { floor: 1 });

  it('is refused if it would mix measurements or tags, although their times differ', async () => {
    await assert.rejects(read(measurements), /would mix two series.*--prefix-column _measurement /);
    for (const options of [{ prefixColumn: ['_measurement'] }, { rename: { _measurement: 'property' } }]) {
      const { series } = await read(measurements, options);
      assert.deepEqual(series, { 'r1 temperature': [21.5, 21.7], 'r1 humidity': [64, 65] });
    }
    const phases = ['a', 'b'].map((phase, at) => toTable(at, ['power', 'watts', 'double'], ['1'], { phase })).join('');
    await assert.rejects(read(phases), /--prefix-column phase /);
    await assert.rejects(read(phases, { prefixColumn: ['phaze'] }), /--prefix-column: there is no column phaze/);
  });

  it('names the column of its fields in the refusal, and keeps the dot of a declared name below a prefix', async () => {
    await assert.rejects(read(measurements), /live reports, give each of these series its own _field in the export/);
    const options = { prefixColumn: ['_measurement'], products: [dusty] };
    const { series } = await read(toTable(0, ['air', 'pm2.5', 'double'], ['12.5']), options);
    assert.deepEqual(series, { 'r1 air.pm2\\.5': [12.5] });
  });

  it('has bad rows for a second series that begins after the part of a pipe that is surveyed', async () => {
    const first = toTable(0, ['temperature', 'value', 'double'], ['21.5', '21.7']);
    const { series } = await read(first + toTable(3, ['humidity', 'value', 'long'], ['64']), {}, first.length - 5);
    assert.deepEqual(series['r1 value'], [21.5, 21.7]);
    assert.match(String(series['faults']), /would mix two series/);
  });

  it('keeps the types of each table, also without annotations', async () => {
    const text =
      toTable(0, ['m', 't', 'double'], ['1.125', '980', '100000000000000000000']) +
      toTable(1, ['m', 'version', 'string'], ['1.10', '2', 'NA', 'true', "'a"]) +
      toTable(2, ['m', 'count', 'unsignedLong'], ['18446744073709551615']) +
      toTable(3, ['m', 'on', 'boolean'], ['true']);
    for (const written of [text, text.replaceAll(/^#.*\r\n/gm, '')]) {
      assert.deepEqual((await read(written)).series, {
        'r1 t': [1.125, 980, 1e20],
        'r1 version': ['1.10', '2', 'NA', 'true', "'a"],
        'r1 count': [2n ** 64n - 1n],
        'r1 on': [true],
      });
    }
  });

  it('may have the range of its query, columns in any order, and a table without rows', async () => {
    const [time, range] = ['dateTime:RFC3339', '2026-01-01T00:00:00Z,2026-02-01T00:00:00.001Z'];
    const text = [
      '#group,false,false,true,true,false,false,true,true,true',
      `#datatype,string,long,${time},${time},${time},double,string,string,string`,
      '#default,mean,,,,,,,,',
      ',result,table,_start,_stop,_time,_value,_field,_measurement,device',
      `,,0,${range},2026-01-31T08:00:00.123456789Z,21.5,t,m,r1`,
      `,,1,${range},2026-01-31T08:00:00Z,19,t,m,"r 2,b"`,
      '',
      '#group,false,false,true,true,false,false,true,true,true',
      `#datatype,string,long,${time},${time},${time},long,string,string,string`,
      `#default,mean,2,${range},,,starts,m,r3`,
      ',result,table,_start,_stop,_time,_value,_field,_measurement,device',
      '',
      `#datatype,string,long,string,string,${time},${time},${time},string,string`,
      '#group,false,false,true,true,true,true,false,false,true',
      '#default,mean,,,,,,,,r1',
      ',result,table,_field,_measurement,_start,_stop,_time,_value,device',
      `,,3,mode,m,${range},2026-01-31T08:00:00Z,1,`,
      '',
    ].join('\r\n');
    assert.deepEqual((await read(text)).series, { 'r1 t': [21.5], 'r 2,b t': [19], 'r1 mode': ['1'] });
  });

  it('has a bad row with the error that has cut its query short', async () => {
    const error = '#datatype,string,long\r\n,error,reference\r\n,memory limit reached,7\r\n';
    const { series } = await read(toTable(0, ['m', 't', 'double'], ['21.5']) + error);
    assert.deepEqual(series, {
      'r1 t': [21.5],
      faults: ['the export is incomplete, because its query failed in InfluxDB: memory limit reached'],
    });
  });

  it('tells tags from fields after a pivot', async () => {
    const text = [
      '#group,false,false,false,true,true,true,false,false',
      '#datatype,string,long,dateTime:RFC3339,string,string,string,double,string',
      ',result,table,_time,_measurement,device,phase,watts,mode',
      ',,0,2026-01-31T08:00:00Z,power,r1,a,100,1',
      ',,1,2026-01-31T08:00:03Z,power,r1,b,200,',
    ].join('\n');
    await assert.rejects(read(text), /--prefix-column phase /);
    const { series } = await read(text, { prefixColumn: ['phase'] });
    assert.deepEqual(series, { 'r1 a.watts': [100], 'r1 a.mode': ['1'], 'r1 b.watts': [200] });
  });
});
