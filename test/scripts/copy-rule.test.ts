import assert from 'node:assert/strict';
import { copyRule } from '../../scripts/tidy/copy-rule.js';
import { parseSource } from '../../scripts/tidy/source.js';

describe('the rule against copies', () => {
  it('finds a pause that doubles between two limits', () => {
    for (const text of [
      'pauseMs = Math.min(Math.max(2 * this.#pauseMs, firstMs), lastMs);',
      'pauseMs = Math.min(lastMs, Math.max(firstMs, pauseMs * 2));',
    ]) {
      assert.match(copyRule(parseSource('src/host/x.ts', text)).join(), /take retryDelayMs/);
    }
  });
});
