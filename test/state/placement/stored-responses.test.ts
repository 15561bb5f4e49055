import assert from 'node:assert/strict';
import { ResponsesChange } from '../../../src/state/placement/stored-responses.ts';

const id = (caller: string, number: number, oldestOpen = 1) => ({ caller, number, oldestOpen });

describe('cached results of calls that may be retried', () => {
  it('are retained until their own caller has received them, or until they expire', () => {
    const answers = new ResponsesChange(undefined, 0);
    const calls = [id('a', 1), id('b', 1), id('a', 2), id('a', 3, 2)];
    for (const [index, call] of calls.entries()) answers.add(call, Uint8Array.of(index), 1000);
    const stored = new ResponsesChange(answers.value, 61_000);
    assert.deepEqual(
      calls.map((call) => stored.find(call)?.[0]),
      [undefined, 1, 2, 3],
    );
    assert.equal(stored.value.length, 0);
  });
});
