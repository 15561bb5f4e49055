import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { ByteWriter } from '../../../src/base/bytes.ts';
import { toJson } from '../../../src/base/plain-json.ts';
import { valueToString } from '../../../src/features/bridges/connectors/values.ts';
import { readTime } from '../../../src/features/bridges/connectors/read-time.ts';
import { valueToPayload } from '../../../src/features/broker/api/event-message.ts';
import { packedToJson, textToValue, valueToText } from '../../../src/features/shared/shared-values.ts';
import { toPackable } from '../../../src/io/codec/data-codec.ts';
import { foreignJsonCodec, jsonCodec } from '../../../src/io/codec/json-codec.ts';
import { createMsgpackCodec, createViewingCodec, shapesCapability } from '../../../src/io/codec/msgpack-codec.ts';
import { SmallValueWriter } from '../../../src/io/codec/small-value-writer.ts';
import { anySample, assertArrived, assertOutcome, exactValue, refusedValues } from '../../any-values.ts';
import { fuzzRuns } from '../../fuzz-runs.ts';

const codec = createMsgpackCodec();
const instant = Temporal.Instant.from('2026-03-29T00:30:00.000000001Z');
const zoned = instant.toZonedDateTimeISO('Europe/Berlin');

function outcomeOf(send: () => unknown): unknown {
  try {
    return send();
  } catch (error) {
    return error;
  }
}

/** Returns a function that sends a value over one lane. */
function createLane(capabilities: readonly string[]): (value: unknown) => unknown {
  const [encoder, decoder] = [codec.createEncoder(new Set(capabilities)), codec.createDecoder()];
  return (value) => {
    const writer = new ByteWriter(64);
    if (encoder.encodeInto === undefined) writer.bytes(encoder.encode(value));
    else encoder.encodeInto(value, writer);
    while (decoder.definitionCount < encoder.needed) decoder.define(encoder.definition(decoder.definitionCount));
    return decoder.decode(writer.view(), 0, writer.length);
  };
}

describe('exact values in the codec', () => {
  it('arrive or are refused in the self-contained forms', async () => {
    const property = fc.property(anySample, (sample) => {
      assertOutcome(
        sample,
        outcomeOf(() => codec.decode(codec.encode(sample.value))),
      );
    });
    await fc.assert(property, fuzzRuns(1500));
  });

  for (const capabilities of [[], [shapesCapability]]) {
    it(`arrive in place of a usual leaf of a ${capabilities.length === 0 ? 'record' : 'compiled shape'}`, async () => {
      for (const usual of [1, 1.5, 'a', null, [1]]) {
        const send = createLane(capabilities);
        const property = fc.property(exactValue, (leaf) => {
          for (let round = 0; round < 10; round += 1) send({ id: 1, leaf: usual });
          assertArrived({ id: 1, leaf }, send({ id: 1, leaf }));
        });
        await fc.assert(property, fuzzRuns(300));
      }
    });
  }

  it('arrive through the writer of small records, and through the codec that views its input', () => {
    const [writer, viewing] = [new SmallValueWriter(), createViewingCodec()];
    for (const leaf of [-0, 0, '\ud800', instant]) {
      assertArrived({ leaf }, viewing.decode(writer.write({ leaf }) ?? viewing.encode({ leaf })));
    }
  });

  it('name the path and a remedy when they are refused', () => {
    for (const bad of refusedValues) {
      const value = { lines: [bad] };
      assertOutcome(
        { value, isRefused: true },
        outcomeOf(() => codec.encode(value)),
      );
    }
  });

  it('refuse envelopes that a peer has forged', () => {
    const contents = [
      ['Temporal.Instant', 'noon'],
      ['Temporal.ZonedDateTime', '', 1],
      ['URL', 5],
      ['Float16Array', 1e9],
      ['scalebus.text', '', '[1]'],
      ['scalebus.holes', [1], 0],
      ['scalebus.keys', { '\\u005f_proto__': {} }],
    ];
    for (const content of contents) {
      const bytes = codec.encode(new Set(['scalebus.class', content]));
      assert.throws(() => codec.decode(bytes), { code: 'invalid-value' });
    }
  });

  it('are stored in forms whose first two items 0.4.0 reads as an unknown class and its data', () => {
    const holed = [1];
    holed.length = 2;
    const forms: [unknown, unknown[]][] = [
      [instant, ['Temporal.Instant', '2026-03-29T00:30:00.000000001Z']],
      [zoned, ['Temporal.ZonedDateTime', zoned.toString(), instant.epochNanoseconds, 'Europe/Berlin', 'iso8601']],
      [
        Temporal.Duration.from({ milliseconds: 1500 }),
        ['Temporal.Duration', 'PT1.5S', 0, 0, 0, 0, 0, 0, 0, 1500, 0, 0],
      ],
      [new URL('https://example.com/'), ['URL', 'https://example.com/']],
      [Float16Array.of(1.5), ['Float16Array', Float32Array.of(1.5)]],
      ['a\ud800', ['scalebus.text', 'a\ufffd', '"a\\ud800"']],
      [holed, ['scalebus.holes', [1, undefined], [1]]],
      [{ '\ud800': 1 }, ['scalebus.keys', { '\\ud800': 1 }]],
    ];
    for (const [value, content] of forms) assert.deepEqual(toPackable(value), new Set(['scalebus.class', content]));
    assert.deepEqual([...codec.encode(-0)], [0, 0xcb, 0x80, 0, 0, 0, 0, 0, 0, 0]);
  });

  it('stay JSON in shared data where that is exact, and while a node of 0.4.0 may read them', () => {
    assert.equal(valueToText({ a: [1] }), '{"a":[1]}');
    assert.deepEqual(textToValue('{"a":[1]}'), { a: [1] });
    assert.deepEqual(textToValue(valueToText({ 'scalebus.packed': 'a' })), { 'scalebus.packed': 'a' });
    assert.equal(packedToJson(valueToText({ a: 1, b: undefined })), '{"a":1}');
    assert.throws(() => packedToJson(valueToText({ instant })), /while a node of 0.4.0 is in the cluster/);
  });

  it('become ISO strings for readers of JSON', () => {
    const json = `{"at":"${instant.toString()}"}`;
    const value = { at: instant };
    const texts = [jsonCodec.encode(value), foreignJsonCodec.encode(value), valueToPayload(value)];
    for (const bytes of texts) assert.equal(Buffer.from(bytes).toString(), json);
    assert.equal(toJson(value), json);
    assert.equal(Buffer.from(valueToPayload(instant)).toString(), instant.toString());
    assert.equal(valueToString(instant), instant.toString());
    assert.deepEqual(readTime(zoned), { ms: instant.epochMilliseconds, ns: 1, offsetMs: 3_600_000 });
  });
});
