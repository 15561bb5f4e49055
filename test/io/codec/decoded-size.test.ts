import assert from 'node:assert/strict';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';

const many = (count: number, make: (at: number) => unknown): unknown[] =>
  Array.from({ length: count }, (_, at) => make(at));

/** Sends the value often enough for every form of the lane, and returns what each try gave. */
function carry(value: unknown, compiledShapes: boolean): Set<string> {
  const codec = createMsgpackCodec({ compiledShapes });
  const encoder = codec.createEncoder(new Set(codec.capabilities));
  const decoder = codec.createDecoder(10_000);
  const outcomes = new Set<string>();
  for (let round = 0; round < 100; round += 1) {
    const bytes = round === 0 ? codec.encode(value) : encoder.encode(value);
    while (decoder.definitionCount < encoder.definitionCount) {
      decoder.define(encoder.definition(decoder.definitionCount));
    }
    try {
      decoder.decode(bytes, 0, bytes.length);
      outcomes.add('taken');
    } catch (error) {
      outcomes.add(/more than 10000 bytes of memory/.test(String(error)) ? 'refused' : String(error));
    }
  }
  return outcomes;
}

describe('a decoder with a memory limit', () => {
  const half = many(100, () => ({}));
  const refused = {
    'empty objects': { list: many(200, () => ({})) },
    'empty maps': many(60, () => new Map()),
    'empty bytes': { list: many(60, () => new Uint8Array(0)) },
    numbers: { list: many(700, () => 1) },
    'parts that are small alone': { one: half, two: half },
  };
  for (const [name, value] of Object.entries(refused)) {
    it(`refuses ${name} in every form`, () => {
      for (const hasShapes of [true, false]) assert.deepEqual([...carry(value, hasShapes)], ['refused']);
    });
  }

  it('accepts long strings and bytes, which cost no more than their length', () => {
    const value = { text: 'x'.repeat(20_000), bytes: new Uint8Array(20_000), half };
    for (const hasShapes of [true, false]) assert.deepEqual([...carry(value, hasShapes)], ['taken']);
  });
});
