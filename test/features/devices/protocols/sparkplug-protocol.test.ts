import { deepEqual, match, ok, throws } from 'node:assert/strict';
import { deflateSync, gzipSync } from 'node:zlib';
import * as fc from 'fast-check';
import {
  readMetricValue,
  writeMetricValue,
} from '../../../../src/features/devices/protocols/sparkplug/metric-values.ts';
import { WireMessage, writeField } from '../../../../src/features/devices/protocols/sparkplug/protobuf.ts';
import { compressed, largeBirth } from './sparkplug-payloads.ts';
import { speak } from './speaker.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

/** Our own values, encoded by sparkplug-payload 1.0.3 of Eclipse Tahu. */
const tahu = {
  nbirth: '0880d2e5ecb833120b0a0562645365712008580312100a05566f6c747310012009659a9941411800',
  dbirth:
    '0880d2e5ecb83312110a054c6576656c1002200250e9ffffff0f120b0a0352756e1003200b700012160a05436f756e741004200858ffffffffffffffffff01120d0a044d6f6465200c7a0365636f12260a04526f777320108a011b0802120161120162180c1803220d0a033201780a0608ffffffff0f12230a054d6f746f72201392011712100a0372706d200a69000000000000f83f22014d28001801',
  ddata: '0880d2e5ecb833120f10021898cae5ecb833200228015005120a1002200250f9ffffff0f12061003200b70011802',
  death2: '0880d2e5ecb833120b0a05626453657120085802',
  death3: '0880d2e5ecb833120b0a05626453657120085803',
  rebirth: '0880d2e5ecb833121a0a144e6f646520436f6e74726f6c2f52656269727468200b7001',
  write: '0880d2e5ecb83312110a054c6576656c1002200250fbffffff0f120e0a044d6f6465200c7a0466756c6c',
};
const atMs = 1_767_607_200_000;
const pump = 'g/n/d via n';
const rebirth = ['send', 'spBv1.0/g/NCMD/n', tahu.rebirth];

async function born() {
  const speaker = await speak('sparkplug', 'hex');
  const births = [
    ...speaker.hear('spBv1.0/g/NBIRTH/n', tahu.nbirth),
    ...speaker.hear('spBv1.0/g/DBIRTH/n/d', tahu.dbirth),
  ];
  return { ...speaker, births };
}

/** A template `M` whose member `r` is -5 in 32 bits. */
function motor(type: readonly number[]): string {
  const member = writeField(2, [...writeField(1, Buffer.from('r')), ...type, ...writeField(10, 2n ** 32n - 5n)]);
  return Buffer.from(writeField(2, [...writeField(1, Buffer.from('M')), ...writeField(18, member)])).toString('hex');
}

describe('Sparkplug B', () => {
  it('reads births, and then aliases and stored values', async () => {
    const { hear, births } = await born();
    deepEqual(births, [
      ['online', 'g/n'],
      ['report', 'g/n', { Volts: 12.1 }, atMs],
      ['online', pump],
      [
        'report',
        pump,
        {
          Level: -23,
          Run: false,
          Count: '18446744073709551615',
          Mode: 'eco',
          Rows: [{ a: 'x', b: -1 }],
          Motor: { rpm: 1.5 },
        },
        atMs,
      ],
    ]);
    deepEqual(hear('spBv1.0/g/DDATA/n/d', tahu.ddata), [
      ['report', pump, { Level: 5 }, atMs - 1000],
      ['report', pump, { Level: -7, Run: true }, atMs],
    ]);
    deepEqual(hear('spBv1.0/g/DDATA/n/d', tahu.ddata)[0], rebirth, 'the sequence number is wrong');
  });

  it('requests a rebirth at most every five seconds if the birth is missing', async () => {
    const { hear, time } = await speak('sparkplug', 'hex');
    deepEqual(hear('spBv1.0/g/DDATA/n/d', tahu.ddata), [rebirth]);
    match(hear('spBv1.0/g/DDATA/n/d', tahu.ddata).join(), /birth is not known/);
    time.nowMs += 5000;
    match(hear('spBv1.0/g/DDATA/n/d', tahu.ddata).join(), /^send/);
  });

  it('ignores the death message of an earlier connection', async () => {
    const { hear } = await born();
    deepEqual(hear('spBv1.0/g/NDEATH/n', tahu.death2), []);
    deepEqual(hear('spBv1.0/g/DDEATH/n/d', '1802'), [['offline', pump]]);
    deepEqual(hear('spBv1.0/g/NDEATH/n', tahu.death3), [['offline', 'g/n']]);
  });

  it('writes the same bytes as Eclipse Tahu, with the types of the birth', async () => {
    const { command } = await born();
    deepEqual(command('g/n/d', 'write', { Level: -5, Mode: 'full' }), ['spBv1.0/g/DCMD/n/d', tahu.write, 'none']);
    deepEqual(command('g/n/d', 'Level', 40_000), ['40000 does not fit the data type of Level']);
    match(command('g/n', 'Volts', 1e39).join(), /does not fit/);
    match(command('g/n/d', 'Other', 1).join(), /has no metric/);
  });

  it('reads arrays, and every 64-bit integer that it writes', async () => {
    const read = (bytes: number[] | undefined, type: number) =>
      readMetricValue(new WireMessage(Uint8Array.from(bytes ?? [])), { type });
    deepEqual(read(writeField(16, [0xff, 0xff, 2, 0]), 23), [-1, 2]);
    deepEqual(read(writeField(16, [3, 0, 0, 0, 0xa0]), 32), [true, false, true]);
    throws(() => read(writeField(16, [0, 0, 1, 0, ...new Uint8Array(8192)]), 32), /more than 50000/);
    deepEqual(read(writeField(16, [97, 0, 98, 0]), 33), ['a', 'b']);
    await fc.assert(
      fc.property(
        fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n),
        (value) => String(read(writeMetricValue(value, 4), 4)) === String(value),
      ),
      fuzzRuns(),
    );
  });

  it('reads the members of a template with the types of the birth', async () => {
    const { hear } = await speak('sparkplug', 'hex');
    hear('spBv1.0/g/NBIRTH/n', motor(writeField(4, 3n)));
    deepEqual(hear('spBv1.0/g/NDATA/n', motor([])), [['report', 'g/n', { M: { r: -5 } }]]);
  });

  it('marks a template update after the birth as partial, and lists the paths whose quality is not good', async () => {
    const { protocol, client } = await speak('sparkplug');
    const metric = (name: string, value: number[], quality: bigint) => [
      ...writeField(1, Buffer.from(name)),
      ...writeField(4, 3n),
      ...writeField(9, [...writeField(1, Buffer.from('Quality')), ...writeField(2, writeField(3, quality))]),
      ...value,
    ];
    const one = writeField(10, 1n);
    const template = writeField(18, writeField(2, metric('r', one, 500n)));
    const metrics = [metric('a', one, 0n), metric('b', one, 192n), metric('M', template, 192n)];
    const payload = Uint8Array.from(metrics.flatMap((bytes) => writeField(2, bytes)));
    void protocol.decode({ topic: 'spBv1.0/g/NBIRTH/n', payload, qos: 0, headers: {} }, client);
    deepEqual(protocol.decode({ topic: 'spBv1.0/g/NDATA/n', payload, qos: 0, headers: {} }, client), [
      {
        kind: 'report',
        device: { product: 'g', id: 'n' },
        properties: { a: 1, b: 1, M: { r: 1 } },
        partial: true,
        quality: { a: 'bad', 'M.r': 'stale' },
      },
    ]);
  });

  it('ignores a retained birth or death, and requests one rebirth from the edge node', async () => {
    const { hear } = await speak('sparkplug', 'hex');
    const items = [hear('spBv1.0/g/NBIRTH/n', tahu.nbirth, true), hear('spBv1.0/g/NDEATH/n', tahu.death3, true)];
    deepEqual(items, [[rebirth], []]);
  });

  it('reads NaN as no value, and writes a UInt32 into both fields that readers use', () => {
    const nan = Uint8Array.from(writeMetricValue(Number.NaN, 10) ?? []);
    deepEqual(readMetricValue(new WireMessage(nan), { type: 10 }), null);
    deepEqual(writeMetricValue(7, 7), [...writeField(11, 7n), ...writeField(10, 7n)]);
  });

  it('reads a large birth in slices, even if compressed or combined with other protocols', async () => {
    const birth = largeBirth(700);
    for (const payload of [birth, compressed(gzipSync(birth)), compressed(deflateSync(birth))]) {
      const { hear, command } = await speak(['json', 'sparkplug'], 'hex');
      const [online, ...reports] = hear('spBv1.0/g/NBIRTH/n', payload.toString('hex'));
      const parts = reports.map(([, , properties]) => Object.values(properties as object));
      deepEqual(
        [online, parts.map(({ length }) => length)],
        [
          ['online', 'g/n'],
          [250, 250, 200],
        ],
      );
      ok(parts.flat().every((value, index) => value === index));
      deepEqual(command('g/n', 'm699', 1)[0], 'spBv1.0/g/NCMD/n');
    }
  });

  it('rejects a compressed payload that is corrupt or expands too much', async () => {
    const { hear } = await born();
    const send = (body: Uint8Array) => hear('spBv1.0/g/NDATA/n', compressed(body).toString('hex')).join();
    match(send(gzipSync(Buffer.alloc(1_000_000))), /100 times/);
    match(send(gzipSync(Buffer.concat([largeBirth(5000), Buffer.alloc(2 ** 21)]))), /2 MiB/);
    match(send(gzipSync(largeBirth(9)).subarray(0, 30)), /corrupt/);
  });

  it('decodes a truncated or mutated payload into messages or an error @slow', async () => {
    const { hear } = await born();
    const place = fc.nat(tahu.dbirth.length / 2);
    await fc.assert(
      fc.property(place, fc.nat(255), fc.option(place, { nil: undefined }), (at, byte, end) => {
        const bytes = Buffer.from(tahu.dbirth, 'hex');
        bytes[at] = byte;
        ok(hear('spBv1.0/g/DBIRTH/n/d', bytes.subarray(0, end).toString('hex')).length > 0);
      }),
      fuzzRuns(3000),
    );
  });
});
