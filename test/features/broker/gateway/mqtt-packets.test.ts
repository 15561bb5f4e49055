import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { generate } from 'mqtt-packet';
import { checkEventOptions } from '../../../../src/cluster/bus/event-options.ts';
import { headersBytesMax, headersMax } from '../../../../src/base/limits.ts';
import { propertiesToHeaders } from '../../../../src/features/broker/gateway/mqtt-packets.ts';
import { countHop } from '../../../../src/features/rules/rule-hops.ts';
import { ruleMessage } from '../../../../src/testing/conformance/rule-node.ts';
import { readPublishStart } from '../../../../src/io/mqtt/machine/read-packet.ts';
import { writeAcknowledgement } from '../../../../src/io/mqtt/machine/write-packet.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

describe('user properties of an MQTT message', () => {
  const ofCount = (count: number): Record<string, string> =>
    Object.fromEntries(Array.from({ length: count }, (_, index) => [`name-${index}`, 'x']));

  it('become headers, where the last value of a name wins', () => {
    assert.deepEqual(
      propertiesToHeaders([
        ['site', 'north'],
        ['line', '1'],
        ['line', '2'],
      ]),
      {
        headers: { site: 'north', line: '2' },
        dropped: 0,
      },
    );
  });

  it('beyond the header limit are dropped and counted', () => {
    const { headers, dropped } = propertiesToHeaders(Object.entries(ofCount(headersMax + 5)));
    assert.equal(Object.keys(headers).length + dropped, headersMax + 5);
    assert.ok(dropped > 0);
  });

  it('leave room for the hop count header of a rule, in number and in bytes', () => {
    const long = Array.from({ length: 40 }, (_, index) => [`${index}`, 'y'.repeat(index === 39 ? 20 : 66)]);
    for (const properties of [
      ofCount(headersMax + 5),
      Object.fromEntries(long),
      { one: 'z'.repeat(headersBytesMax / 3 - 24) },
    ]) {
      const { headers } = propertiesToHeaders(Object.entries<string>(properties));
      assert.ok(Object.keys(headers).length > 0);
      checkEventOptions({ headers: countHop(ruleMessage(1, { headers }), '/out', 'forward') });
    }
  });
});

describe('a PUBACK without a reason', () => {
  it('has the same bytes as the packet generator produces', () => {
    for (const messageId of [1, 255, 256, 65_535]) {
      const made = Array.from(generate({ cmd: 'puback', messageId }));
      assert.deepEqual(Array.from(writeAcknowledgement('puback', messageId)), made);
    }
  });
});

describe('the beginning of a PUBLISH', () => {
  it('has the topic, the quality of service and the packet id that were sent', async () => {
    const topics = fc
      .string({ unit: 'grapheme', minLength: 1, maxLength: 300 })
      .filter((topic) => !/[+#\0]/.test(topic));
    await fc.assert(
      fc.property(topics, fc.constantFrom(0, 1, 2), fc.integer({ min: 1, max: 65_535 }), (topic, qos, messageId) => {
        const payload = 'x'.repeat(5000);
        const shared = { cmd: 'publish', topic, payload, dup: false, retain: false } as const;
        const bytes = generate(qos === 0 ? { ...shared, qos } : { ...shared, qos, messageId });
        const start = readPublishStart(bytes.subarray(0, 4096), true);
        assert.deepEqual(start, { topic, qos, packetId: qos === 0 ? 0 : messageId });
      }),
      fuzzRuns(),
    );
  });

  it('is read from arbitrary bytes without throwing', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 40 }), (bytes) => {
        const start = readPublishStart(bytes, true);
        assert.ok(start === undefined || (start.qos === 0) === (start.packetId === 0));
      }),
      fuzzRuns(2000),
    );
  });
});
