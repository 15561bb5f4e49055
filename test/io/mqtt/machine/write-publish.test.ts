import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { Message } from '../../../../src/io/mqtt/machine/message.ts';
import { splitPublish, writePublish } from '../../../../src/io/mqtt/machine/write-publish.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

const long = new Uint8Array(20_000).map((_, at) => at);
const plain = {
  qos: 1,
  packetId: 7,
  dup: false,
  retain: false,
  subscriberProperties: undefined,
  omitTopic: false,
} as const;

function toMessage(topic: string, payload = long, contentType = 'a'): Message {
  return new Message({ topic, payload, qos: 2, retain: false, properties: { contentType } });
}

function toRouted(message: Message): Message {
  return Object.assign(message, { templates: [] });
}

describe('a long message for several subscribers', () => {
  it('gives each the same packet in two parts, without copying the payload for each', async () => {
    const subscriber = fc.record({
      level: fc.constantFrom(4 as const, 5 as const),
      isTenant: fc.boolean(),
      qos: fc.constantFrom(0 as const, 1 as const, 2 as const),
      packetId: fc.integer({ min: 1, max: 65_535 }),
      dup: fc.boolean(),
      retain: fc.boolean(),
      subscriberProperties: fc.constantFrom(undefined, { subscriptionIds: [3] }),
      omitTopic: fc.boolean(),
    });
    const property = fc.property(fc.array(subscriber), (subscribers) => {
      const routed = toRouted(toMessage('t/a'));
      for (const { level, isTenant, ...fields } of subscribers) {
        const seen = isTenant ? toMessage('a') : routed;
        const write = (): readonly Uint8Array[] =>
          splitPublish(level, seen, fields, routed) ?? [writePublish(level, seen, fields)];
        const parts = write();
        assert.ok(Buffer.concat(parts).equals(writePublish(level, toMessage(seen.topic), fields)));
        assert.ok(parts.at(-1) === write().at(-1));
        assert.ok(parts.length === 1 || Number(parts[0]?.length) < 30);
      }
    });
    await fc.assert(property, fuzzRuns(40));
  });

  it('shares long properties too', () => {
    const routed = toRouted(toMessage('a', new Uint8Array(), 'x'.repeat(20_000)));
    assert.equal(splitPublish(5, routed, plain, routed)?.[0].length, 9);
  });

  it("owns its payload, because the sender's buffer is reused", () => {
    const routed = toRouted(toMessage('t/a', long.slice()));
    const parts = splitPublish(4, toMessage('a'), plain, routed);
    routed.payload.fill(0);
    assert.deepEqual(parts?.[1], long);
  });
});
