import assert from 'node:assert/strict';
import { build } from 'esbuild';
import { nestjsEntries } from '../../scripts/package/nestjs-entries.ts';
import * as scalebus from '../../src/index.ts';

describe('the NestJS entries of the package', () => {
  // They are the only entries that import another one by its name, which neither the compiler nor the bundler checks.
  it('import only names that the main entry exports', async () => {
    const { outputFiles } = await build({
      ...nestjsEntries,
      bundle: true,
      format: 'esm',
      outdir: 'dist',
      write: false,
    });
    const names = outputFiles
      .flatMap(({ text }) => [...text.matchAll(/^import \{([^}]*)\} from "scalebus"/gm)])
      .flatMap(([, list = '']) => list.replaceAll(/ as \w+/g, '').match(/\w+/g) ?? []);
    assert.ok(names.includes('ClusterError'));
    // A copy of the class would fail the `instanceof` of a program.
    for (const { text } of outputFiles) assert.doesNotMatch(text, /ClusterError\w* = class/);
    assert.deepEqual(
      names.filter((name) => !(name in scalebus)),
      [],
    );
  });
});
