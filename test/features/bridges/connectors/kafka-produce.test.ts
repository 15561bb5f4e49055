import assert from 'node:assert/strict';
import * as kafka from '@platformatic/kafka';
import * as fc from 'fast-check';
import { readResponse } from '../../../../src/features/bridges/connectors/kafka/produce.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

type Response = readonly (readonly [topic: string, partitions: readonly (readonly [number, number])[]])[];

/** Encodes version 7 of the Produce response, as Kafka's protocol guide defines it. */
function encode(response: Response, offset: bigint): Buffer {
  const writer = kafka.Writer.create().appendInt32(response.length);
  for (const [topic, partitions] of response) {
    writer.appendString(topic, false).appendInt32(partitions.length);
    for (const [partition, errorCode] of partitions) {
      writer.appendInt32(partition).appendInt16(errorCode).appendInt64(offset).appendInt64(-1n).appendInt64(offset);
    }
  }
  const throttleTimeMs = 0;
  return writer.appendInt32(throttleTimeMs).buffer;
}

describe('the Produce response of Kafka', () => {
  const partitions = fc.uniqueArray(fc.tuple(fc.nat(), fc.integer({ min: -1, max: 133 })), {
    selector: ([partition]) => partition,
  });
  const responses = fc.uniqueArray(fc.tuple(fc.stringMatching(/^[\w.-]{1,249}$/), partitions), {
    selector: ([topic]) => topic,
  });

  it('gives the error code of each partition', async () => {
    const property = fc.property(responses, fc.bigInt(-1n, 2n ** 63n - 1n), (response, offset) => {
      const expected = new Map(response.map(([topic, codes]) => [topic, new Map(codes)]));
      assert.deepEqual(readResponse(1, 0, 7, kafka.Reader.from(encode(response, offset))), expected);
    });
    await fc.assert(property, fuzzRuns(300));
  });
});
