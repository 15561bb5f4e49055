import assert from 'node:assert/strict';
import { finishNow } from '../../../src/base/time/slices.ts';
import { preEncodeMessage } from '../../../src/features/edge/pack-message.ts';
import { takePackedPart } from '../../../src/io/codec/packed-parts.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { inlineByte, plainByte } from '../../../src/io/codec/msgpack-forms.ts';
import { findDecodedSize } from '../../../src/io/codec/sliced-reader.ts';

describe('a large message of an edge', () => {
  const value = { readings: Array.from({ length: 1000 }, (_, at) => ({ at: 200 + at })) };

  it('that is an event yields its encoded bytes once, and has a size for the quota', () => {
    const [codec, message] = [createMsgpackCodec(), { kind: 'event', value }];
    finishNow(preEncodeMessage(message, true));
    assert.ok(Math.abs((findDecodedSize(value) ?? 0) - codec.encode(value).length) < 20);
    assert.deepEqual(codec.decode(takePackedPart(message) ?? new Uint8Array()), value);
    assert.equal(takePackedPart(message), undefined);
  });

  it('is encoded without msgpack records on a hub that may not generate code, unless it contains a Map', () => {
    const forms = [value, [value, new Map()]].map((given) => {
      const message = { kind: 'item', value: given };
      finishNow(preEncodeMessage(message, false));
      const bytes = takePackedPart(message) ?? new Uint8Array();
      assert.deepEqual(createMsgpackCodec().decode(bytes), given);
      return bytes[0];
    });
    assert.deepEqual(forms, [plainByte, inlineByte]);
  });
});
