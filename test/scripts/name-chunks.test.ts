import assert from 'node:assert/strict';
import type { Metafile } from 'esbuild';
import { nameChunks } from '../../scripts/package/name-chunks.js';

function build(...chunks: string[]): (text: string) => string {
  const outputs = chunks.map((name, at) => {
    const inputs = { [`src/${at}.ts`]: { bytesInOutput: 1 } };
    const output: Metafile['outputs'][string] = { bytes: 1, inputs, imports: [], exports: [] };
    return [`dist/chunks/${name}`, output] as const;
  });
  return nameChunks({ inputs: {}, outputs: Object.fromEntries(outputs) });
}

describe('the names of the chunks', () => {
  it('are the same in the same build, and all differ if one chunk has changed', () => {
    const [unchanged, changed] = ['bus-AAAAAAAA.cjs', 'rpc-BBBBBBBB.cjs'];
    const name = build(unchanged, changed)(unchanged);
    assert.match(name, /^000-\w{8}\.cjs$/);
    assert.equal(build(unchanged, changed)(unchanged), name);
    assert.notEqual(build(unchanged, 'rpc-CCCCCCCC.cjs')(unchanged), name);
  });
});
