import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { afterFailure } from '../../../src/features/objects/planned-calls.ts';

describe('a reminder that fails', () => {
  it('is retried after 1 s, 2 s, and so on up to a minute', () => {
    let call: Parameters<typeof afterFailure>[1] = {
      name: 'r',
      method: 'm',
      input: new Uint8Array(),
      atMs: 0,
      everyMs: 0,
      failures: 0,
    };
    const pauses = Array.from({ length: 8 }, () => {
      call = must(afterFailure([call], call, 0)[0], 'a reminder');
      return call.atMs / 1000;
    });
    assert.deepEqual(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
  });
});
