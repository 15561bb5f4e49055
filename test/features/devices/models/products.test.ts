import { deepEqual, equal, match, ok, rejects, throws } from 'node:assert/strict';
import * as fc from 'fast-check';
import { silentLogger } from '../../../../src/base/logger.ts';
import { CheckedProduct } from '../../../../src/features/devices/models/checked-product.ts';
import { finishNow } from '../../../../src/base/time/slices.ts';
import { readProductInSlices } from '../../../../src/features/devices/models/read-product.ts';
import { readProductFiles } from '../../../../src/features/devices/products/product-files.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';

const readProduct = (document: unknown, name: string) => finishNow(readProductInSlices(document, name));

const boiler = {
  properties: {
    temperature: { type: 'number', min: -40, max: 150 },
    mode: { type: 'text', oneOf: ['eco', 'full'], write: true },
    total: 'integer',
    pipes: { type: 'list', items: { open: 'boolean' } },
  },
  events: { leak: { data: { liters: 'number' } } },
  commands: { fan: { input: { on: { type: 'boolean', required: true } } } },
};
const open = (document: object) =>
  new CheckedProduct(readProduct(document, 'boiler'), { metrics: noMetrics, logger: silentLogger });

describe('a product', () => {
  it('converts strings in a copy of the value, and lets unknown fields and null pass', () => {
    const rest = { mode: null, constructor: 1, total: '9007199254740993' };
    const checked = open(boiler).checkReport(Object.freeze({ temperature: '21.5', pipes: [{ open: 1 }], ...rest }));
    deepEqual(checked, {
      value: { temperature: 21.5, pipes: [{ open: true }], ...rest },
      why: undefined,
      isRefused: false,
    });
  });

  it('reports an invalid value, and refuses it only if configured to', () => {
    deepEqual(open(boiler).checkReport({ temperature: 900 }), {
      value: { temperature: 900 },
      why: 'temperature is 900, above the maximum 150',
      isRefused: false,
    });
    const strict = open({ ...boiler, ifInvalid: 'refuse' });
    for (const temperature of ['', '21,5', '0x10', Number.NaN, true, [1]]) {
      equal(strict.checkReport({ temperature }).isRefused, true);
    }
    equal(strict.checkReport({ pipes: [{}, { open: 2 }] }).why, 'pipes.1.open is 2, not true or false');
    equal(strict.checkEvent('leak', { liters: 'much' }).isRefused, true);
    equal(strict.checkEvent('other', 1).isRefused, false);
  });

  it('allows the command, event and property of a firmware update, unless its model defines them', () => {
    const counted: unknown[] = [];
    const counter = (...given: Parameters<typeof noMetrics.counter>) => {
      counted.push(given[2]);
      return noMetrics.counter(...given);
    };
    const product = new CheckedProduct(readProduct(boiler, 'boiler'), {
      metrics: { ...noMetrics, counter },
      logger: silentLogger,
    });
    product.checkReport({ firmware: '2.0' });
    product.checkEvent('firmware', { state: 'failed' });
    deepEqual([product.checkCommand('firmware', { id: '1' }).isRefused, counted], [false, []]);
    equal(product.checkCommand('write', { fw_title: 'a', fw_size: 1 }).isRefused, false);
    equal(product.checkCommand('write', { fw_title: 'a', total: 1 }).isRefused, true);
    equal(product.checkCommand('write', { firmware: '3' }).isRefused, true);
    const own = open({ properties: { firmware: 'integer' }, commands: { firmware: { input: 'number' } } });
    deepEqual(
      [own.checkCommand('firmware', {}).isRefused, own.checkReport({ firmware: '2' }).value],
      [true, { firmware: 2 }],
    );
  });

  it('keeps strings as they were typed', async () => {
    deepEqual(
      await readProductFiles([
        { file: 'p.yaml', text: 'name: 007\nproperties: { v: { type: text, oneOf: [01, 1.10] } }' },
      ]),
      [{ name: '007', properties: { v: { type: 'text', oneOf: ['01', '1.10'] } } }],
    );
  });

  it('refuses a model that could never work, and accepts an empty JetLinks model', () => {
    throws(() => open({ name: 'a/b' }), /without \//);
    throws(() => open({ properties: { t: { unit: 'Cel' } } }), /properties.t: give it a type/);
    throws(() => open({ properties: { t: { type: 'text', oneOf: [] } } }), /at least one choice/);
    throws(() => open({ '@type': 'Telemetry', name: 't', schema: 'double' }), /give Interface/);
    throws(() => open({ '@id': 'dtmi:a;1' }), /give Interface/);
    equal(open({ properties: [{ id: 't', valueType: { type: 'Float' } }] }).model.properties?.['t']?.type, 'number');
    deepEqual(open({ properties: [], functions: [], tags: [] }).model, { name: 'boiler' });
  });

  it('writes no read-only part of a component', () => {
    const contents = [true, false].map((writable) => ({
      '@type': 'Property',
      name: writable ? 'goal' : 'peak',
      schema: 'double',
      writable,
    }));
    const product = open({
      '@type': 'Interface',
      contents: { '@type': 'Component', name: 'c', schema: { '@type': 'Interface', contents } },
    });
    equal(product.checkCommand('write', { c: { goal: 1 } }).why, undefined);
    equal(product.checkCommand('write', { c: { peak: 1 } }).why, 'c.peak is read-only');
  });

  it('checks commands, including read and write', () => {
    const product = open(boiler);
    const wrong: [string, unknown, RegExp][] = [
      ['fna', {}, /no command 'fna'; it has fan/],
      ['fan', undefined, /input.on is missing/],
      ['fan', { on: true, x: 1 }, /no field 'x'/],
      ['write', { temperature: 1 }, /read-only/],
      ['write', { mode: 'max' }, /not one of eco, full/],
      ['write', { mode: null }, /not a string/],
      ['read', ['x'], /no property 'x'/],
    ];
    for (const [name, input, why] of wrong) match(product.checkCommand(name, input).why ?? '', why);
    deepEqual(product.checkCommand('fan', { on: 'true' }), { value: { on: true }, why: undefined, isRefused: false });
    deepEqual(product.checkCommand('read', 'mode').value, ['mode']);
    equal(open({ onlineForMs: 5 }).checkCommand('any', 1).isRefused, false);
  });

  it('gives the same result when a value is checked twice', async () => {
    const product = open(boiler);
    await fc.assert(
      fc.property(
        fc.dictionary(fc.constantFrom(...Object.keys(boiler.properties), '__proto__'), fc.jsonValue()),
        (given) => {
          const once = product.checkReport(given);
          const twice = product.checkReport(once.value);
          deepEqual([twice.value, twice.why === undefined], [once.value, once.why === undefined]);
        },
      ),
      { seed: 1, numRuns: 500 },
    );
  });

  it('accepts durations with units and names in snake_case, but preserves the names of its own values', async () => {
    const values = 'properties: { Max_Temp: { type: text, one_of: [007], length_max: 3 }, o: { Type: text } }';
    const text = `if_invalid: refuse\nonlineFor: 25h\nsilent_after_ms: 5000\n${values}`;
    deepEqual(await readProductFiles([{ file: 'b.yaml', text }]), [
      {
        name: 'b',
        ifInvalid: 'refuse',
        onlineForMs: 90_000_000,
        silentAfterMs: 5000,
        properties: {
          Max_Temp: { type: 'text', lengthMax: 3, oneOf: ['007'] },
          o: { type: 'object', fields: { Type: { type: 'text' } } },
        },
      },
    ]);
    await rejects(
      readProductFiles([{ file: 'b.yaml', text: 'onlineFor: 90' }]),
      /b.yaml:1:12: onlineFor: .*with a unit/,
    );
    throws(() => open({ properties: { t: { type: 'text', min: 1 } } }), /properties.t.min: the type text has no such/);
  });

  it('reports the file and line of an error, and keeps its name as typed', async () => {
    await rejects(
      readProductFiles([{ file: 'b.yaml', text: 'properties:\n  t: { type: number, mx: 1 }' }]),
      /b.yaml:2:26: properties.t.mx/,
    );
    deepEqual(await readProductFiles([{ file: 'b.yaml', text: 'product: 007\n---\ntitle: B\n---\n' }]), [
      { name: '007' },
      { name: 'b', title: 'B' },
    ]);
  });

  it('is read from JetLinks, including the export of a whole product', () => {
    const metadata = {
      properties: [
        {
          id: 't',
          name: '温度',
          valueType: { type: 'double', unit: 'celsiusDegrees', max: '90' },
          expands: { type: ['report'] },
        },
        {
          id: 'm',
          valueType: { type: 'enum', elements: [{ value: '1' }, { value: '2' }] },
          expands: { readOnly: 'false' },
        },
      ],
      functions: [{ id: 'say', inputs: [{ id: 'text', valueType: { type: 'string' } }], output: { type: 'boolean' } }],
      events: [
        { id: 'fire', valueType: { type: 'object', properties: [{ id: 'at', valueType: { type: 'geoPoint' } }] } },
      ],
    };
    const model = readProduct(metadata, 'p');
    deepEqual(model, {
      name: 'p',
      properties: {
        t: { type: 'number', unit: 'celsiusDegrees', max: 90, title: '温度', write: false },
        m: { type: 'integer', oneOf: [1, 2], write: true },
      },
      commands: { say: { input: { type: 'object', fields: { text: { type: 'text' } } }, output: { type: 'boolean' } } },
      events: { fire: { data: { type: 'object', fields: { at: { type: 'any' } } } } },
    });
    deepEqual(readProduct({ name: 'x', metadata: JSON.stringify(metadata) }, 'p'), model);
    deepEqual(readProduct(model, 'other'), model);
  });

  it('trims spaces around its names, and reads access modes case-insensitively', () => {
    const int = { type: 'int' };
    const integer = { type: 'integer' };
    const jetLinks = { properties: [{ id: ' t ', valueType: int, expands: { type: [' Write '] } }] };
    deepEqual(readProduct(jetLinks, 'p').properties, { t: { ...integer, write: true } });
    const aliyun = { properties: [{ identifier: 't\u00a0', dataType: int, accessMode: 'R ' }] };
    deepEqual(readProduct(aliyun, 'p').properties, { t: { ...integer, write: false } });
    const dtdl = { '@type': 'Interface', contents: [{ '@type': 'Telemetry', name: ' t', schema: 'integer' }] };
    deepEqual(readProduct(dtdl, 'p').properties, { t: { ...integer, write: false } });
    deepEqual(readProduct({ name: ' b ', properties: { ' t': 'integer', u: 'integer', 'u ': 'integer' } }, 'p'), {
      name: 'b',
      properties: { t: integer, u: integer, 'u ': integer },
    });
  });

  it('is read from Aliyun, without the generated services', () => {
    const on = { identifier: 'on', dataType: { type: 'bool', specs: { 0: '关', 1: '开' } } };
    const tsl = {
      properties: [
        {
          identifier: 'kg',
          accessMode: 'r',
          dataType: { type: 'array', specs: { size: '2', item: { type: 'float', specs: { min: '0', unit: '' } } } },
        },
      ],
      services: [
        { identifier: 'get', inputData: ['kg'] },
        { identifier: 'run', inputData: [on], outputData: [] },
      ],
      events: [{ identifier: 'post' }],
    };
    const { properties, commands, events } = readProduct({ model: JSON.stringify(tsl) }, 'p');
    deepEqual(properties, { kg: { type: 'list', lengthMax: 2, items: { type: 'number', min: 0 }, write: false } });
    deepEqual(
      [Object.keys(commands ?? {}), commands?.['run']?.input?.fields, events],
      [['run'], { on: { type: 'integer', oneOf: [0, 1] } }, {}],
    );
  });

  it('is read from DTDL with components, bases and shared schemas', () => {
    const part = {
      '@id': 'dtmi:x:Part;1',
      '@type': 'Interface',
      schemas: [{ '@id': 'dtmi:x:Mode;1', '@type': 'Enum', valueSchema: 'string', enumValues: [{ enumValue: 'eco' }] }],
      contents: [
        {
          '@type': ['Property', 'Temperature'],
          name: 'target',
          schema: 'double',
          unit: 'degreeCelsius',
          writable: true,
        },
        { '@type': 'Command', name: 'mode', request: { name: 'm', schema: 'dtmi:x:Mode;1' } },
      ],
    };
    const device = {
      '@type': 'Interface',
      extends: part['@id'],
      contents: [{ '@type': 'Component', name: 'left', schema: part['@id'] }],
    };
    const product = open([device, part]);
    deepEqual(product.model.properties?.['target'], { type: 'number', unit: 'degreeCelsius', write: true });
    equal(product.checkReport({ left: { target: 'x' } }).why, "left.target is 'x', not a number");
    match(product.checkCommand('left.mode', 'max').why ?? '', /not one of eco/);
    throws(() => open(device), /dtmi:x:Part;1 is not in the model/);
    throws(() => open({ ...part, extends: part['@id'] }), /refers to itself/);
  });
});

describe('a product with a very large model', () => {
  const list = <T>(make: (name: string) => T): T[] => Array.from({ length: 1000 }, (_, at) => make(`f${at}`));
  const dtdl = (...contents: object[]) => ({ '@id': 'dtmi:a;1', '@type': 'Interface', contents });
  const documents = {
    'one property': { properties: { p: Object.fromEntries(list((name) => [name, 'number'])) } },
    JetLinks: {
      properties: [{ id: 'p', valueType: { type: 'object', properties: list((id) => ({ id, valueType: 'float' })) } }],
    },
    Aliyun: {
      properties: [
        {
          identifier: 'p',
          dataType: { type: 'struct', specs: list((identifier) => ({ identifier, dataType: { type: 'float' } })) },
        },
      ],
    },
    DTDL: dtdl({ name: 'p', schema: { '@type': 'Object', fields: list((name) => ({ name, schema: 'double' })) } }),
  };
  for (const [name, document] of Object.entries(documents)) {
    it(`is read in slices: ${name}`, () => {
      const slices = [...readProductInSlices(document, 'wide')].length;
      ok(slices >= 10 && slices <= 25, `${slices} slices`);
      const fields = Object.fromEntries(list((field) => [field, { type: 'number' }]));
      deepEqual(readProduct(document, 'wide').properties?.['p']?.fields, fields);
    });
  }
});
