/**
 * The public surface is a decision: a name that comes, goes or changes its kind shows here.
 * `UPDATE_SURFACE=1 npx mocha test/surface.test.ts` writes the new one, for review.
 */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { surfaceOf, surfaceText } from '../scripts/api-surface.ts';

const snapshot = 'test/surface.txt';

describe('public surface', () => {
  it('matches the reviewed snapshot', function reviewed() {
    if (!existsSync('src/index.ts')) this.skip();
    const actual = surfaceText();
    if (process.env['UPDATE_SURFACE'] === '1') writeFileSync(snapshot, actual);
    const expected = existsSync(snapshot) ? readFileSync(snapshot, 'utf8') : '';
    assert.equal(actual, expected, 'run with UPDATE_SURFACE=1 and review test/surface.txt');
  });

  it('exports every name of the core entry point from the main one, so a program changes only its imports', () => {
    const [small, main] = [readEntry('src/node/core.ts'), readEntry('src/index.ts')];
    assert.ok(small.includes('function createNode'));
    assert.deepEqual(
      small.filter((line) => !main.includes(line)),
      [],
    );
  });
});

describe('surface reader', () => {
  it('follows names through files to their declaration', () => {
    const lines = surface({
      'src/index.ts': `
        export { createNode, type NodeOptions } from "./runtime/node.ts";
        export type { Bus as EventBus } from "./runtime/node.ts";
        export { map } from "rxjs";
        const version = "1";
        export { version };
        export type Id = string;`,
      'src/runtime/node.ts': `
        export interface NodeOptions {}
        export function createNode(): void;
        export function createNode(options?: NodeOptions): void {}
        export { Bus } from "../bus/bus.ts";`,
      'src/bus/bus.ts': `export class Bus {}\nexport const hidden = 1;`,
    });
    assert.deepEqual(lines, [
      'class EventBus',
      'type Id',
      'interface NodeOptions',
      'function createNode',
      'from rxjs map',
      'const version',
    ]);
  });

  it('detects when an export changes its kind', () => {
    const kindOf = (text: string): readonly string[] => surface({ 'src/index.ts': text });
    assert.deepEqual(kindOf('export interface A {}'), ['interface A']);
    assert.deepEqual(kindOf('export class A {}'), ['class A']);
    assert.deepEqual(kindOf('export type A = 1; export const A = 1;'), ['type+const A']);
  });

  it('rejects exports that it cannot resolve', () => {
    assert.throws(() => surface({ 'src/index.ts': `export * from "./a.ts";` }), /one by one/);
    assert.throws(() => surface({ 'src/index.ts': `export { a } from "./a.ts";` }), /not exist/);
    assert.throws(() => surface({ 'src/index.ts': `export { b } from "./a.ts";`, 'src/a.ts': '' }), /b is not there/);
  });
});

function surface(files: Readonly<Record<string, string>>): readonly string[] {
  return surfaceOf('src/index.ts', (path) => files[path]);
}

function readEntry(entry: string): readonly string[] {
  return surfaceOf(entry, (path) => readFileSync(path, 'utf8'));
}
