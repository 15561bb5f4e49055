import { deepEqual, equal } from 'node:assert/strict';
import * as fc from 'fast-check';
import { findLooseJson } from '../../../../src/features/devices/protocols/thingsboard/thingsboard-payloads.ts';
import { speak } from './speaker.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

async function speakAs(user: string | undefined): ReturnType<typeof speak> {
  const speaker = await speak('thingsboard');
  Object.assign(speaker.client, { user });
  return speaker;
}

describe('the ThingsBoard protocol', () => {
  it('reads each form of telemetry for the device that has logged in', async () => {
    const { hear } = await speakAs('lamp/l1');
    deepEqual(hear('v1/devices/me/telemetry', '{t:-1.5e+2, on:true, mode:\'a b\', "x:":eco}'), [
      ['report', 'lamp/l1', { t: -150, on: true, mode: 'a b', 'x:': 'eco' }],
    ]);
    deepEqual(hear('v2/t/j', [{ ts: 1_700_000_000_000, values: { t: 1 } }, { ts: 5 }]), [
      ['report', 'lamp/l1', { t: 1 }, 1_700_000_000_000],
      ['report', 'lamp/l1', { ts: 5 }],
    ]);
    deepEqual(
      hear(
        'v2/t',
        ['2023-11-14T22:13:20Z', 'soon'].map((ts) => ({ ts, values: { t: 1 } })),
      ),
      [
        ['report', 'lamp/l1', { t: 1 }, 1_700_000_000_000],
        ['report', 'lamp/l1', { t: 1 }, 0],
      ],
    );
    for (const topic of ['v2/t', 'v2/t/p', 'v2/fw/request/1/chunk/x']) {
      equal(hear(topic, '12')[0]?.[0], 'payload-invalid');
    }
    equal(hear('v2/temperature', {})[0]?.[0], 'topic-invalid');
    equal((await speakAs(undefined)).hear('v2/t', {})[0]?.[0], 'payload-invalid');
    equal((await speakAs('l2')).hear('v2/a', {})[0]?.[1], 'thingsboard/l2');
  });

  it('forwards the RPC calls of a device to the bus, and sends their responses and shared attributes', async () => {
    const { hear, command } = await speakAs('lamp/l1');
    deepEqual(hear('v1/devices/me/rpc/request/7', { method: 'time' }), [
      ['event', 'lamp/l1', 'rpc', { id: 7, method: 'time', params: null }],
    ]);
    deepEqual(command('lamp/l1', 'rpc/response', { id: 7, output: { s: 1 } }), [
      'v1/devices/me/rpc/response/7',
      '{"s":1}',
      'none',
    ]);
    deepEqual(hear('v2/r/req/1', { method: 'getSessionLimits' }), [
      ['send', 'v2/r/res/1', '{"error":"this server names no limits"}'],
    ]);
    deepEqual(command('lamp/l1', 'write', { a: 1 }), ['v1/devices/me/attributes', '{"a":1}', 'none']);
    deepEqual(command('meter/m', 'write', { a: 1 }, { product: 'lamp', id: 'l1' }), [
      'v1/gateway/attributes',
      '{"device":"m","data":{"a":1}}',
      'none',
    ]);
  });

  it('reads the batches of a gateway, with the type of each child as its product', async () => {
    const { hear } = await speakAs('hub/g');
    deepEqual(hear('v1/gateway/connect', { device: 'A', type: 'meter' }), [['online', 'meter/A via g']]);
    deepEqual(
      hear('v1/gateway/telemetry', {
        A: [
          { ts: 1, values: { t: 1 } },
          { ts: 2, values: { t: 2 } },
        ],
        B: [{ t: 3 }],
      }),
      [
        ['report', 'meter/A via g', { t: 1 }, 1],
        ['report', 'meter/A via g', { t: 2 }, 2],
        ['report', 'thingsboard/B via g', { t: 3 }],
      ],
    );
    deepEqual(hear('v1/gateway/disconnect', { device: 'A' }), [['offline', 'meter/A via g']]);
    equal(hear('v1/gateway/rpc', { id: 1 })[0]?.[0], 'payload-invalid');
  });

  it('parses all JSON unchanged, and handles any payload on any of its topics', async () => {
    const { hear } = await speakAs('hub/g');
    const topics = ['telemetry', 'attributes', 'attributes/request', 'connect', 'rpc', 'claim'].map(
      (what) => `v1/gateway/${what}`,
    );
    const fields = fc.dictionary(
      fc.constantFrom('device', 'id', 'keys', 'client', 'ts', 'values'),
      fc.jsonValue({ maxDepth: 3 }),
    );
    const property = fc.property(
      fc.constantFrom(...topics, 'v2/t', 'v2/a/req/1', 'v2/r/req/1'),
      fields,
      fc.nat(40),
      (topic, value, cut) => {
        const text = JSON.stringify(value);
        for (const payload of [text, text.slice(0, cut)]) {
          equal(
            hear(topic, payload).some(([kind]) => kind === 'topic-invalid'),
            false,
          );
        }
        deepEqual(findLooseJson(Buffer.from(`{all:${text}}`)), findLooseJson(Buffer.from(`{"all":${text}}`)));
      },
    );
    await fc.assert(property, fuzzRuns());
  });
});
