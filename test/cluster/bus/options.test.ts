import assert from 'node:assert/strict';
import type { NodeBusOptions } from '../../../src/cluster/bus/options.ts';
import { createNode } from '../../../src/node/create-node.ts';

describe('options of the bus', () => {
  it('are accepted when they are valid', () => {
    const options: NodeBusOptions = {
      checkValues: true,
      codec: 'json',
      windowEventsMax: 64,
      hooks: { allow: () => true },
    };
    assert.equal(createNode({ bus: options }).state, 'idle');
  });

  const wrong: Readonly<Record<string, unknown>> = {
    'bus takes no option hook; did you mean hooks?': { hook: {} },
    'option bus.windowBytesMax: give a size from 64KiB': { windowBytesMax: 1 },
    'option bus.exactRowsMax: give an integer': { exactRowsMax: '9' },
    'bus.hooks takes no option onSubscribe;': { hooks: { onSubscribe: () => true } },
    'bus.hooks.allow: give a function': { hooks: { allow: true } },
    'option bus.hooks: give an object': { hooks: 1 },
    "option bus.codec: give 'msgpack', 'json' or": { codec: 'cbor' },
    'option bus.codec: give': { codec: { name: 'a b', encode: () => undefined, decode: () => undefined } },
  };
  for (const [told, options] of Object.entries(wrong)) {
    it(`are refused: ${told}`, () => {
      // A program in JavaScript may give anything.
      assert.throws(
        () => createNode({ bus: JSON.parse('{}', () => options) as NodeBusOptions }),
        (error: Error) => error.message.includes(told),
      );
    });
  }
});
