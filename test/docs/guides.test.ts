import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { findDocuments } from './snippets.js';

describe('the guides', () => {
  it('are at most 40', () => {
    const { length } = findDocuments().filter((path) => path.startsWith('docs/guide/'));
    assert.ok(length > 0 && length <= 40, `there are ${length}: join two, or move one to the reference`);
  });

  it('and the tutorials leave the commands of benchmarks to bench/README.md', () => {
    const pages = findDocuments().filter((path) => /^docs\/(?:guide|tutorials)\//.test(path));
    assert.deepEqual(
      pages.filter((path) => /npm\s+run\s+bench|bench\/main\.ts/.test(readFileSync(path, 'utf8'))),
      [],
    );
  });
});
