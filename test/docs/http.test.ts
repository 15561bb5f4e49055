import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { generatedFiles } from '../../scripts/api/generated-files.ts';

describe('the files generated from the operations', function generated() {
  this.timeout(180_000);

  for (const [path, create] of generatedFiles) {
    it(`${path} is up to date${path.includes('response-schemas') ? ' @slow' : ''}`, async () => {
      assert.ok(readFileSync(path, 'utf8') === (await create()), 'run npm run operations');
    });
  }
});
