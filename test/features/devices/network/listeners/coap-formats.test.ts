import assert from 'node:assert/strict';
import { generate, type NamedOption, parse, type ParsedPacket } from 'coap-packet';
import * as fc from 'fast-check';
import { must } from '../../../../../src/base/assert.ts';
import { sleep } from '../../../../../src/base/time/waiting.ts';
import { readCbor, valueToCbor } from '../../../../../src/features/devices/formats/cbor.ts';
import { readSenml } from '../../../../../src/features/devices/formats/senml.ts';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import type { DeviceListenerOptions } from '../../../../../src/features/devices/listeners/options.ts';
import { findNumber, numberOption } from '../../../../../src/features/devices/network/coap/coap-options.ts';
import { hex, Site } from './site.ts';

const runs = { seed: Number(process.env['FUZZ_SEED'] ?? 1), numRuns: Number(process.env['FUZZ_RUNS'] ?? 200) };

describe('CBOR', () => {
  it('is decoded to its JSON equivalent', () => {
    for (const [bytes, value] of [
      ['a2 6174 f93e00 20 f5', { t: 1.5, '-1': true }],
      ['1b ffffffffffffffff', '18446744073709551615'],
      ['c3 49 010000000000000000', '-18446744073709551617'],
      ['c4 82 21 196ab3', 273.15],
      ['c1 1a 514b67b0', 1_363_896_240],
      ['9f f97e00 f7 42 0102 bf ff ff', [null, null, 'AQI=', {}]],
    ] as const) {
      assert.deepEqual(readCbor(hex(bytes)), { value });
    }
  });

  it('is refused if it is truncated, too deep or too large', () => {
    for (const [bytes, why] of [
      ['9b 00000000ffffffff 01', /ends too early/],
      ['01 01', /bytes follow/],
      [`${'81'.repeat(33)}01`, /deeper than 32/],
      [`${'c6'.repeat(5000)}01`, /deeper than 32/],
      [`9f${'a0'.repeat(70_000)}ff`, /more than 65536 items/],
      ['a1 80 01', /not a string or number/],
      ['82 01 ff', /out of place/],
    ] as const) {
      assert.match(JSON.stringify(readCbor(hex(bytes))), why);
    }
  });

  it('round-trips every value, and decodes arbitrary bytes to an error or a JSON value', async () => {
    const property = fc.property(fc.jsonValue({ maxDepth: 5 }), fc.uint8Array(), (given, bytes) => {
      const value: unknown = JSON.parse(JSON.stringify(given));
      assert.deepEqual(readCbor(valueToCbor(value)), { value });
      const read = readCbor(bytes);
      assert.equal(JSON.stringify(JSON.parse(JSON.stringify(read))), JSON.stringify(read));
    });
    await fc.assert(property, runs);
  });
});

describe('SenML', () => {
  it('gives one report for each time, with the base fields applied', () => {
    const pack = [
      { bn: 'urn:dev:mac:01:', bt: 1_700_000_000, bv: 0.1, n: 'amps', u: 'A', v: 0.2, s: 9 },
      { n: 'amps', t: -5.5, v: 1 },
      { n: 'open', vb: false },
      { bt: 0, n: 'label', t: -2, vs: 'hall' },
    ];
    assert.deepEqual(readSenml(pack, 1_800_000_000_000), [
      { timeMs: 1_699_999_994_500, properties: { amps: 1.1 } },
      { timeMs: 1_700_000_000_000, properties: { amps: 0.3, amps_sum: 9, open: false } },
      { timeMs: 1_799_999_998_000, properties: { label: 'hall' } },
    ]);
    assert.deepEqual(
      readSenml(
        [
          { '-2': '/3303/0/', 0: '5700', 2: 1 },
          { bn: '/3303/1/', n: '5700', v: 2 },
        ],
        0,
      ),
      [{ timeMs: undefined, properties: { '/3303/0/5700': 1, '/3303/1/5700': 2 } }],
    );
  });

  it('is refused if it cannot be understood', () => {
    const many = Array.from({ length: 1001 }, (_, t) => ({ n: 'a', v: 1, t }));
    const long = [{ bn: 'x'.repeat(300), v: 1 }];
    for (const pack of [{}, [1], [{ v: 1 }], [{ n: 'a', v: 1, x_: 1 }], [{ bver: 26 }], [{ t: 'now' }], many, long]) {
      assert.equal(typeof readSenml(pack, 0), 'string');
    }
    assert.equal(readSenml([{ bver: { toString: 1 } }], 0), 'the SenML field bver has a wrong type');
  });

  it('yields an error or reports with named properties, for arbitrary records', async () => {
    const labels = fc.constantFrom('bn', 'bt', 'bv', 'n', 't', 'v', 's', 'vs', '0', '2');
    const property = fc.property(
      fc.array(fc.dictionary(labels, fc.jsonValue({ maxDepth: 1 }), { maxKeys: 3 })),
      (pack) => {
        const reports = readSenml(pack, 0);
        assert.ok(typeof reports === 'string' || reports.every(({ properties }) => !('' in properties)));
      },
    );
    await fc.assert(property, runs);
  });
});

let lastId = 0;

function request(code: string, path: string, payload: Uint8Array | string, ...more: NamedOption[]): Buffer {
  lastId += 1;
  const options = [...path.split('/').map((level) => ({ name: 'Uri-Path', value: Buffer.from(level) })), ...more];
  return generate({
    code,
    confirmable: true,
    messageId: lastId,
    token: Buffer.of(7),
    options,
    payload: Buffer.from(payload),
  });
}

const inFormat = (format: number): NamedOption => numberOption('Content-Format', format);

describe('formats and separate responses of CoAP', function suite() {
  this.timeout(120_000);
  let site: Site;
  let socket: Awaited<ReturnType<Site['bind']>>;
  const take = (): ParsedPacket => parse(must(socket.got.shift(), 'a datagram'));
  const ask = async (bytes: Buffer): Promise<ParsedPacket> => socket.say(bytes).then(take);
  const open = async (options: DeviceListenerOptions = {}): Promise<void> => {
    site = await Site.open();
    await site.listen({ listen: 'coap://a:7000', ...options });
    socket = await site.bind();
  };

  it('let a device report in CBOR and SenML, and get commands in the format that it accepts @slow', async () => {
    await open();
    const post = async (payload: Uint8Array | string, format: number): Promise<string> =>
      (await ask(request('POST', 'room/r1/report', payload, inFormat(format)))).code;
    const codes = [
      await post(hex('a1 6174 01'), 60),
      await post('[{"n":"t","v":3},{"n":"t","v":2,"t":-60}]', 110),
      await post(hex('81 a2 00 6174 02 04'), 112),
      await post('{"t":5}', 60),
      await post(hex('a1 61'), 60),
      await post('<t/>', 41),
    ];
    assert.deepEqual(codes, ['2.04', '2.04', '2.04', '2.04', '4.00', '4.15']);
    assert.deepEqual(
      site.reports,
      [1, 2, 3, 4, 5].map((t) => `r1 {"t":${t}}`),
    );
    const fetch = (...more: NamedOption[]): Promise<ParsedPacket> =>
      ask(request('GET', 'room/r1/command', '', ...more));
    for (const name of ['a', 'b', 'c']) await site.command('room/r1', name, 1, { wait: 'sent' });
    assert.equal((await fetch(numberOption('Accept', 41))).code, '4.06');
    const answers = [await fetch(), await fetch(numberOption('Accept', 50)), await fetch(numberOption('Accept', 60))];
    assert.deepEqual(
      answers.map((answer) => findNumber(answer, 'Content-Format')),
      [0, 50, 60],
    );
    const texts = answers.map(({ payload }, index) =>
      index < 2 ? payload.toString() : JSON.stringify(readCbor(payload)),
    );
    assert.match(
      texts.join('\n'),
      /^room\/r1\/command\/a \{.*\n\{"topic":"room\/r1\/command\/b","id":.*\n.*"input":1,"topic":"room\/r1\/command\/c"/,
    );
  });

  it('pass the raw bytes to a custom protocol', async () => {
    await open({
      protocol: defineDeviceProtocol({ decode: (frame) => ({ device: 'd', properties: { first: frame[0] } }) }),
    });
    await ask(request('POST', 'any', hex('a1 6174 01'), inFormat(60)));
    assert.deepEqual(site.reports, ['d {"first":161}']);
  });

  it('send an empty ACK while the response is pending, and retransmit the response until it is acknowledged', async () => {
    await open({
      authenticate: () => sleep(site.simulator, 1500).then(() => ({ kind: 'admitted', allows: () => true })),
    });
    const report = request('POST', 'room/r1/report', '{}');
    await socket.say(report);
    await site.pass(1100);
    const empty = take();
    assert.deepEqual([empty.code, empty.ack, empty.messageId, empty.token.length], ['0.00', true, lastId, 0]);
    assert.deepEqual(await ask(report), empty);
    await site.pass(3500);
    const answer = take();
    assert.deepEqual([answer.code, answer.confirmable, answer.token, take()], ['2.04', true, Buffer.of(7), answer]);
    await socket.say(generate({ code: '0.00', ack: true, messageId: answer.messageId }));
    await site.pass(20_000);
    assert.deepEqual([socket.got, site.reports], [[], ['r1 {}']]);
  });
});
