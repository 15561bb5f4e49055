import assert from 'node:assert/strict';
import { checkPatternCount } from '../../../src/state/streams/stream-access.js';

describe('patterns and sources from outside', () => {
  const topics = Array.from({ length: 1000 }, (_, at) => `/hall/${at}`);

  it('are at most 1,000 together', () => {
    checkPatternCount({ topics });
    for (const given of [{ topics: [...topics, '/a'] }, { topics, sources: [{}] }, { sources: [{ topics }] }]) {
      assert.throws(() => checkPatternCount(given), { code: 'too-large' });
    }
  });
});
