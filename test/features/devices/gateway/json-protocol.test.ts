import assert from 'node:assert/strict';
import { bytesToText, textToBytes } from '../../../../src/base/text.ts';
import { JsonProtocol } from '../../../../src/features/devices/gateway/json-protocol.ts';
import type { DeviceRef, TransportMessage } from '../../../../src/features/devices/api/device.ts';
import { checkDeviceProtocol } from '../../../../src/testing/conformance/device-protocol.ts';
import { FakeClient } from '../fake-client.ts';

const b1: DeviceRef = { product: 'boiler', id: 'b1' };

checkDeviceProtocol({ describe, it }, 'JSON', () => ({
  protocol: new JsonProtocol(),
  client: new FakeClient('c'),
  readable: [
    [
      message('boiler/b1/report', '{"t":1.5,"deep":{"a":[1]}}'),
      { kind: 'report', device: b1, properties: { t: 1.5, deep: { a: [1] } } },
    ],
    [message('boiler/b1/event/hot', '3'), { kind: 'event', device: b1, event: 'hot', data: 3 }],
    [message('boiler/b1/event/hot', ''), { kind: 'event', device: b1, event: 'hot', data: undefined }],
    [
      message('boiler/b1/reply', '{"id":"k"}'),
      { kind: 'reply', device: b1, commandId: 'k', success: true, output: undefined },
    ],
    [
      message('boiler/b1/reply', '{"id":"k","error":"no"}'),
      { kind: 'reply', device: b1, commandId: 'k', success: false, output: 'no' },
    ],
  ],
  unreadable: [
    message('boiler', '{}'),
    message('/b1/report', '{}'),
    message('boiler//report', '{}'),
    message('boiler/b1/report/more', '{}'),
    message('boiler/b1/event', '{}'),
    message('boiler/b1/command/fan', '{}'),
    message(`boiler/${'b'.repeat(65)}/report`, '{}'),
    message('boiler/b1/report', ''),
    message('boiler/b1/report', '[1]'),
    message('boiler/b1/report', 'null'),
    message('boiler/b1/report', '{'),
    message('boiler/b1/reply', '{"id":7}'),
    message('boiler/b1/report', `{"a":${'['.repeat(40)}${']'.repeat(40)}}`),
    message('boiler/b1/report', '['.repeat(200_000)),
  ],
  filters: [
    ['boiler/b1/command/+', b1],
    ['boiler/b1/command/#', b1],
    ['boiler/b1/#', b1],
    ['boiler/b1/command/fan', b1],
    ['boiler/b1/report', undefined],
    ['boiler/+/command/+', undefined],
    ['#', undefined],
  ],
  reply: (device, sent, output) => {
    const body: unknown = JSON.parse(bytesToText(sent.payload));
    assert.ok(typeof body === 'object' && body !== null && 'id' in body);
    return message(`${device.product}/${device.id}/reply`, JSON.stringify({ id: body.id, output }));
  },
}));

describe('the JSON protocol', () => {
  it('allows any number of brackets inside strings', () => {
    const payload = JSON.stringify({ text: `${'[{'.repeat(100)}\\"${'['.repeat(100)}` });
    const decoded = new JsonProtocol().decode(message('boiler/b1/report', payload));
    assert.ok(!('fault' in decoded));
  });

  it('refuses a command whose name is not a topic level', () => {
    const protocol = new JsonProtocol();
    for (const name of ['', 'a/b', '+', 'x#']) {
      assert.ok('fault' in protocol.encode(b1, { id: 'k', name, input: 1 }), name);
    }
  });

  it('refuses an input that JSON would change, and reports its path', () => {
    const protocol = new JsonProtocol();
    const loop: Record<string, unknown> = {};
    loop['self'] = loop;
    const inputs: readonly (readonly [unknown, string])[] = [
      [1n, 'input: JSON has no bigint'],
      [{ a: [new Map()] }, 'input.a[0]: JSON has no Map'],
      [{ a: new Set() }, 'input.a: JSON has no Set'],
      [Uint8Array.of(1), 'input: JSON has no Uint8Array'],
      [{ a: Number.NaN }, 'input.a: JSON has no NaN'],
      [{ a: new Date(Number.NaN) }, 'input.a: JSON has no invalid date'],
    ];
    for (const [input, why] of inputs) {
      const encoded = protocol.encode(b1, { id: 'k', name: 'fan', input });
      assert.ok('fault' in encoded);
      assert.equal(encoded.why, why);
    }
    assert.ok('fault' in protocol.encode(b1, { id: 'k', name: 'fan', input: loop }));
    const dated = protocol.encode(b1, { id: 'k', name: 'fan', input: { at: new Date(0), none: undefined } });
    assert.ok(!('fault' in dated));
    assert.equal(bytesToText(dated.payload), '{"id":"k","input":{"at":"1970-01-01T00:00:00.000Z"}}');
  });

  it('treats a reply with an empty error as a success', () => {
    for (const error of [null, '', false, 0]) {
      const text = JSON.stringify({ id: 'k', output: 'done', error });
      const reply = new JsonProtocol().decode(message('boiler/b1/reply', text));
      assert.ok('success' in reply && reply.success && reply.output === 'done', text);
    }
  });
});

function message(topic: string, text: string): TransportMessage {
  return { topic, payload: textToBytes(text), qos: 0, headers: {} };
}
