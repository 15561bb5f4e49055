import assert from 'node:assert/strict';
import { ByteWriter, retainedBytesMax } from '../../../src/base/bytes.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { collectGarbage } from '../../collect-garbage.ts';

const codec = createMsgpackCodec();
const text = 'x'.repeat(retainedBytesMax + 1);

describe('the memory of a long value', () => {
  it('is not retained by the encoder or the decoder of a lane', async () => {
    const kept: WeakRef<object>[] = [];
    const send = (capabilities: readonly string[], toValue: (text: string) => unknown): object => {
      const [encoder, decoder] = [codec.createEncoder(new Set(capabilities)), codec.createDecoder()];
      for (let count = 0; count < 8; count += 1) encoder.encode(toValue('short'));
      const writer = new ByteWriter(16);
      encoder.encodeInto?.(toValue(text), writer);
      for (let at = 0; at < encoder.definitionCount; at += 1) decoder.define(encoder.definition(at));
      assert.deepEqual(decoder.decode(writer.buffer, 0, writer.length), toValue(text));
      kept.push(new WeakRef(writer.buffer.buffer));
      return { encoder, decoder };
    };
    const lanes = [
      send(codec.capabilities, (id) => ({ id })),
      send([], (id) => ({ id })),
      send([], (id) => new Map([[1, id]])),
    ];
    await collectGarbage();
    assert.deepEqual(
      kept.map((memory) => memory.deref()?.constructor),
      lanes.map(() => undefined),
    );
  });

  it('is not shared with later short values', () => {
    const { buffer } = codec.encode(text);
    assert.notEqual(codec.encode('short').buffer, buffer);
  });
});
