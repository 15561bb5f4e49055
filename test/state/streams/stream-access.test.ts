import assert from 'node:assert/strict';
import { checkPatternCount } from '../../../src/state/streams/stream-access.ts';

describe('patterns and sources from untrusted input', () => {
  const topics = Array.from({ length: 1000 }, (_, at) => `/hall/${at}`);

  it('are limited to 1,000 in total', () => {
    checkPatternCount({ topics });
    for (const given of [{ topics: [...topics, '/a'] }, { topics, sources: [{}] }, { sources: [{ topics }] }]) {
      assert.throws(() => checkPatternCount(given), { code: 'too-large' });
    }
  });
});
