import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { findDocuments } from './snippets.js';

describe('the guides and the tutorials', () => {
  it('leave the commands of benchmarks to bench/README.md', () => {
    const pages = findDocuments().filter((path) => /^docs\/(?:guide|tutorials)\//.test(path));
    assert.deepEqual(
      pages.filter((path) => /npm\s+run\s+bench|bench\/main\.ts/.test(readFileSync(path, 'utf8'))),
      [],
    );
  });
});
