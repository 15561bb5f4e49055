import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createErrorTable } from '../../scripts/reference/error-table.ts';
import { fillParts, pagesWithParts } from '../../scripts/reference/generated-parts.ts';

describe('the generated parts of the reference', function parts() {
  this.timeout(60_000);

  for (const path of pagesWithParts) {
    it(`are up to date in ${path}`, async () => {
      assert.ok(readFileSync(path, 'utf8') === (await fillParts(path)), 'run npm run generate');
    });
  }

  it('reject an error code without an explanation, and an explanation without a code', () => {
    const source = readFileSync('src/base/errors.ts', 'utf8');
    assert.throws(() => createErrorTable(source.replace(/ \* - `gap`.*\n/, '')), /does not explain gap/);
    assert.throws(() => createErrorTable(source.replace("  | 'gap'\n", '')), /a code that does not exist/);
  });
});
