import assert from 'node:assert/strict';
import type { Metafile } from 'esbuild';
import { nameChunks } from '../../scripts/package/name-chunks.ts';

type Output = Metafile['outputs'][string];

function outputOf(sizes: Readonly<Record<string, number>>, entryPoint?: string): Output {
  const inputs = Object.fromEntries(Object.entries(sizes).map(([path, bytesInOutput]) => [path, { bytesInOutput }]));
  return { bytes: 0, imports: [], exports: [], inputs, ...(entryPoint === undefined ? {} : { entryPoint }) };
}

describe('the names of chunks', () => {
  const rename = nameChunks(
    {
      'dist/index.cjs': outputOf({}, 'src/index.ts'),
      'dist/chunks/run-AAAAAAAA.cjs': outputOf(
        { 'src/a.ts': 9, 'src/features/rules/run.ts': 1 },
        'src/features/rules/run.ts',
      ),
      'dist/chunks/chunk-BBBBBBBB.cjs': outputOf({ 'src/a/small.ts': 1, 'src/io/large.ts': 9 }),
      'dist/chunks/large-CCCCCCCC.cjs': outputOf({}, 'src/io/large.ts'),
      'dist/chunks/chunk-DDDDDDDD.cjs': outputOf({ 'src/node/node.ts': 2, 'src/cluster/rpc/call.ts': 1 }),
      'dist/chunks/chunk-EEEEEEEE.cjs': outputOf({ '../../node_modules/@scope/cel/parser.js': 1 }),
      'dist/chunks/chunk-FFFFFFFF.cjs': outputOf({}),
      'dist/chunks/chunk-GGGGGGGG.cjs': outputOf({}),
    },
    ['src/node/node.ts'],
  );

  for (const [what, from, to] of [
    ['the entry', 'run-AAAAAAAA', 'rules.run'],
    ['the largest source of a shared chunk', 'chunk-BBBBBBBB', 'io.large'],
    ['that a chunk only passes on names', 'large-CCCCCCCC', 'io.large.exports'],
    ['that every program loads a chunk', 'chunk-DDDDDDDD', 'startup.node-rpc'],
    ['a dependency without its place on this machine', 'chunk-EEEEEEEE', 'scope.cel.parser'],
    ['two chunks without a source apart', 'chunk-GGGGGGGG', 'helpers-2'],
  ]) {
    it(`tell ${what}`, () => assert.equal(rename(`require("./${from}.cjs")`), `require("./${to}.cjs")`));
  }
});
