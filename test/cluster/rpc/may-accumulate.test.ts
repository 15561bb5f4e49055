import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { build } from 'esbuild';

const program = `
import * as rx from 'rxjs';
import { guardPipeline } from './src/cluster/rpc/guard-pipeline.ts';
const one = () => rx.of({});
const kept = [];
for (const name of ['map', 'mergeMap', 'switchMap', 'concatMap', 'scan', 'mergeScan', 'switchScan']) {
  let depth = 0;
  const leave = (work) => { depth += 1; try { return work(); } finally { depth -= 1; } };
  const source = new rx.Subject();
  const operator = /scan/i.test(name) ? rx[name](one, 0) : rx[name](one);
  guardPipeline(source, { enterEmptyContext: leave, createCheck: () => () => true }).pipe(operator).subscribe(() => depth === 0 && kept.push(name));
  source.next(1);
}
console.log(kept.join());
`;

describe('operators that accumulate', () => {
  it('are distinguished from the others in a minified bundle', async () => {
    const stdin = { contents: program, resolveDir: process.cwd() };
    const { outputFiles } = await build({ stdin, bundle: true, minify: true, platform: 'node', write: false });
    const output = execFileSync(process.execPath, { input: outputFiles[0]?.text ?? '', encoding: 'utf8' });
    assert.equal(output.trim(), 'map,mergeMap,switchMap,concatMap');
  });
});
