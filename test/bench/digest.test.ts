import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { findDigest, withDigest } from '../../bench/harness/digest.ts';

describe('bench digest', () => {
  it('replaces only the content between the markers', () => {
    const before = withDigest(readFileSync('README.md', 'utf8'), 'earlier figures');
    const after = withDigest(before, 'later figures');
    assert.equal(findDigest(after), 'later figures');
    assert.equal(after.replace('later figures', 'earlier figures'), before);
    assert.equal(withDigest('no marks', 'later figures'), 'no marks');
  });
});
