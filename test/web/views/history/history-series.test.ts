import assert from 'node:assert/strict';
import type { ProductModel } from '../../../../src/features/devices/api/product.ts';
import { flattenReadings } from '../../../../src/features/history/intake/flatten-readings.ts';
import { reportToPoint, seriesToCsv } from '../../../../web/views/history/history-csv.ts';
import {
  addOlderSeries,
  resultToSeries,
  findHistory,
  joinNames,
  reportsToSeries,
  seriesToCharts,
  splitNames,
} from '../../../../web/views/history/history-series.ts';

const products: readonly ProductModel[] = [
  {
    name: 'a',
    properties: {
      motor: { type: 'object', title: 'Motor', fields: { heat: { type: 'number', title: 'Heat', unit: '°C' } } },
    },
  },
  { name: 'b', properties: { motor: { type: 'object', items: { type: 'number', unit: '°F' } } } },
];

describe('the series of the history page', () => {
  it('prepend older means from a stream, without replacing values or mixing aggregates', () => {
    const stream = reportsToSeries(
      'a/1',
      [1, 2].map((timeMs) => ({ timeMs, properties: { x: 10 } })),
    );
    const pointsOf = (aggregate: 'mean' | 'max'): string[] =>
      addOlderSeries([{ device: 'a/1', property: 'x', aggregate, points: [[2, 20]] }], stream).map(
        (one) => `${one.aggregate} ${one.points.join(' ')}`,
      );
    assert.deepEqual(pointsOf('mean'), ['mean 1,10 2,20']);
    assert.deepEqual(pointsOf('max'), ['max 2,20', 'mean 1,10']);
  });

  it('round-trip arbitrary names through the URL', () => {
    const names = ['p/a,b', 'p/100%', 'p/%2C'];
    assert.deepEqual(splitNames(joinNames(names)), names);
    assert.deepEqual(splitNames('p/a,,p/b,p/a'), ['p/a', 'p/b']);
  });

  it('use the history of a product, and not that of another tenant', () => {
    const kept = { keepMs: 1, keepSummariesMs: 1 };
    const histories = [
      { name: 'tenant--acme.all', ...kept },
      { name: 'own', products: ['a'], ...kept },
    ];
    const found = ['a/1', 'b/1', 'tenant--acme.b/1'].map((device) => findHistory(histories, device)?.name);
    assert.deepEqual(found, ['own', undefined, 'tenant--acme.all']);
  });

  it('plot numbers, booleans and long integers, but not nulls or strings', () => {
    const series = [
      [0, null, true, '9007199254740994'],
      ['on', '12', null, null],
    ].map((last) => ({ group: 'a/1', property: 'x', values: { last } }));
    const found = resultToSeries({ timesMs: [1, 2, 3, 4], series }, 'last');
    assert.deepEqual(
      found.map(({ points }) => points),
      [
        [
          [1, 0],
          [3, 1],
          [4, 2 ** 53 + 2],
        ],
      ],
    );
  });

  it('give the reports of a stream the same property paths as the history', () => {
    const properties = { 'a.b': { 'c\\': 1, none: null }, list: [1, 2], on: true };
    assert.deepEqual(
      reportToPoint('a/1', { timeMs: 0, properties }, []).properties,
      flattenReadings(properties).properties,
    );
  });

  it('take titles and units from the model, and put different units into separate charts', () => {
    const devices = ['a/1', 'b/1', 'a/2'];
    const series = devices.flatMap((device) =>
      reportsToSeries(device, [{ timeMs: 0, properties: { motor: { heat: 1 } } }]),
    );
    const charts = seriesToCharts(series, products, { devices, aggregate: 'max' });
    assert.deepEqual(
      charts.map(({ title, unit, data }) => [title, unit, data.lines.map(({ name, colour }) => `${colour} ${name}`)]),
      [
        ['Motor · Heat', '°C', ['0 a/1 (mean)', '2 a/2 (mean)']],
        ['motor · heat', '°F', ['1 b/1 (mean)']],
      ],
    );
  });

  it('export periods and units without an apostrophe, unless a spreadsheet would misread them', () => {
    const series = reportsToSeries('a/x', [{ timeMs: 0, properties: { t: 1 } }]);
    const ends = ['°C', '%', 'kWh', '=1', '%;=1', '1/2'].map((unit) => {
      const csv = seriesToCsv(series, [{ name: 'a', properties: { t: { type: 'number', unit } } }], '1s');
      return csv.trimEnd().split('Z,1s,t,mean,1,')[1];
    });
    assert.deepEqual(ends, ['°C', '%', 'kWh', "'=1", `"'%;'=1"`, "'1/2"]);
  });

  it('give the integral and the running hours their own units', () => {
    const heaters = [{ name: 'a', properties: { p: { type: 'number', unit: 'W' } } }] as const;
    const units = (['integral', 'hoursInState', 'timeMean'] as const).map((aggregate) => {
      const series = [{ device: 'a/x', property: 'p', aggregate, points: [[0, 1] as const] }];
      const unit = seriesToCharts(series, heaters, { devices: ['a/x'], aggregate })[0]?.unit;
      assert.ok(seriesToCsv(series, heaters, '1h').endsWith(`,${unit}\r\n`));
      return unit;
    });
    assert.deepEqual(units, ['W·h', 'h', 'W']);
  });

  it('escape device strings on export to prevent formula injection in a spreadsheet', () => {
    const series = reportsToSeries('a/x;=1', [{ timeMs: 0, properties: { '=SUM(1,2)': -1 } }]);
    assert.equal(
      seriesToCsv(series, products, 'day').split('\r\n')[1],
      `"'a/x;'=1",1970-01-01T00:00:00.000Z,day,"'=SUM(1,2)",mean,-1,`,
    );
  });
});
