import assert from 'node:assert/strict';
import { read } from '../../src/config/read.ts';
import { framingField } from '../../src/features/devices/network/framing/framing-field.ts';
import { checkDefinition, checkSameDefinition, fromStoredDefinition } from '../../src/state/streams/definition.ts';

describe('null in the options of a program', () => {
  it('counts as absent where earlier versions accepted it', () => {
    const length = { bytes: 2, at: null, adds: null, littleEndian: null };
    assert.deepEqual(read(framingField, { length, max: null }), { length: { bytes: 2 } });
    assert.throws(() => read(framingField, { size: null }), /size: give/);
  });

  it('yields the stream definition that an earlier version stored', () => {
    const text = '{ "sources": [{ "stream": "a", "topics": null }] }';
    const defined = checkDefinition(JSON.parse(text));
    assert.deepEqual(defined, { sources: [{ stream: 'a' }] });
    assert.doesNotThrow(() => checkSameDefinition('s', fromStoredDefinition(JSON.parse(text)), defined));
  });
});
