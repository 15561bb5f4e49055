import assert from 'node:assert/strict';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { PayloadView } from '../../../src/base/payload-view.ts';
import { isLongInput, LongValueQueue, toQueueDecoder } from '../../../src/io/codec/long-value-queue.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const codec = createMsgpackCodec();
const long = Array.from({ length: 40_000 }, (_, at) => at + 0.5);
const toPayload = (value: unknown): PayloadView => PayloadView.of(emptyBytes, codec.encode(value));

function open() {
  const clock = new Simulator({ seed: 1 });
  const got: unknown[] = [];
  const queue = new LongValueQueue(clock, toQueueDecoder(codec), {
    onValue: (value) => got.push(value),
    fail: ({ code }) => got.push(code),
  });
  /** A link uses its bytes again. */
  const add = (payload: PayloadView): void => {
    queue.add(payload);
    payload.bytes.fill(0xc1);
  };
  return { clock, got, line: queue, add };
}

describe('the values of a stream from another node', () => {
  it('queue behind a long one, and so does the end of the stream', async () => {
    const { clock, got, line: queue, add } = open();
    for (const value of [1, long, 2]) add(toPayload(value));
    queue.after(() => got.push('end'));
    assert.deepEqual(got, [1]);
    await clock.runAsync(1);
    assert.deepEqual(got, [1, long, 2, 'end']);
  });

  it('are not delayed by a long byte array', () => {
    const { got, add } = open();
    const value = { chunk: new Uint8Array(300_000) };
    add(toPayload(value));
    assert.deepEqual(got, [value]);
  });

  it('are dropped after a malformed one, and when the queue is closed', async () => {
    const [broken, closed] = [open(), open()];
    broken.add(PayloadView.of(emptyBytes, codec.encode(long).subarray(0, -1)));
    closed.add(toPayload(long));
    for (const { add } of [broken, closed]) add(toPayload(1));
    closed.line.close();
    await Promise.all([broken.clock.runAsync(1), closed.clock.runAsync(1)]);
    assert.deepEqual([broken.got, closed.got], [['invalid-value'], []]);
  });

  it('can be overtaken only if they appear to come from an authenticated client', () => {
    const [plain, raw] = [toPayload(long), toPayload(Buffer.alloc(300_000))];
    const via = { via: 'hall' };
    assert.deepEqual([isLongInput(plain, {}), isLongInput(plain, via), isLongInput(raw, via)], [false, true, false]);
  });
});
