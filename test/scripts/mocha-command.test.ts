import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { mochaCommand } from '../../scripts/tests/mocha-command.ts';
import { filesOfSet } from '../../scripts/tests/sets.ts';

const { lookupFiles } = createRequire(import.meta.url)('mocha/lib/cli/lookup-files.js') as {
  lookupFiles: (pattern: string, extensions: readonly string[]) => string | string[];
};

describe('the command of the fast tests', () => {
  it('fits the Windows command line limit, and passes Mocha exactly the files of the set', () => {
    const files = filesOfSet('fast');
    const words = mochaCommand('fast', files);
    assert.ok(words.join(' ').length < 32_000);
    const found = words.filter((word) => word.startsWith('test/')).flatMap((word) => lookupFiles(word, ['test.ts']));
    assert.deepEqual(new Set(found.map((path) => resolve(path))), new Set(files.map((path) => resolve(path))));
  });
});
