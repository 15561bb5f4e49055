import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { generate } from 'mqtt-packet';
import { readPublishStart } from '../../../../src/io/mqtt/machine/read-packet.ts';
import { writeAcknowledgement } from '../../../../src/io/mqtt/machine/write-packet.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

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
        const start = readPublishStart(bytes.subarray(0, 4096));
        assert.deepEqual(start, { topic, qos, packetId: qos === 0 ? 0 : messageId });
      }),
      fuzzRuns(),
    );
  });

  it('is read from arbitrary bytes without throwing', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 40 }), (bytes) => {
        const start = readPublishStart(bytes);
        assert.ok(start === undefined || (start.qos === 0) === (start.packetId === 0));
      }),
      fuzzRuns(2000),
    );
  });
});
