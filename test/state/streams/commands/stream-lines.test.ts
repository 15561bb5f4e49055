import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import { streamToLine } from '../../../../src/state/streams/commands/stream-lines.ts';

describe('the line of a stream', () => {
  for (const [copies, copyNodes, expected] of [
    [1, [], 'a'],
    [2, ['b'], 'a and b'],
    [2, [], 'a without its second replica'],
    [3, ['b', 'c'], 'a and b and c'],
    [3, ['b'], 'a and b without its third replica'],
    [3, [], 'a without its second and third replicas'],
  ] as const) {
    it(`names what is missing with ${copyNodes.length + 1} of ${copies} replicas`, () => {
      const line = streamToLine({ name: 's', available: true, home: 'a', copyNodes, definition: { copies } });
      assert.equal(stripVTControlCharacters(line), `s at ${expected}: no records, 0 bytes`);
    });
  }
});
