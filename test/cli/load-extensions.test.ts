import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { transform } from 'esbuild';
import { loadExtensions } from '../../src/cli/load-extensions.ts';
import { readNamedBlock } from '../docs/snippets.ts';

describe('modules that extend a node of the command line', () => {
  let folder = '';
  before(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-load-'));
  });
  after(() => rmSync(folder, { recursive: true }));

  it('export fields by name, as default, or as CommonJS, and are merged', async () => {
    const files = [
      write(
        'named.mjs',
        'export const functions = { half: (x) => x / 2 }; export const start = (node) => node.push(1);',
      ),
      write('whole.mjs', 'export default { steps: { save: {} }, start: async (node) => node.push(2) };'),
      write('common.cjs', 'module.exports = { protocol: { name: "mine" } };'),
    ];
    const { functions, steps, protocol, start } = await loadExtensions(files);
    assert.deepEqual([Object.keys(functions), Object.keys(steps), protocol?.name], [['half'], ['save'], 'mine']);
    const started: number[] = [];
    await start(started as never);
    assert.deepEqual(started, [1, 2]);
  });

  it('can be the example from the guide', async () => {
    const { code } = await transform(readNamedBlock('docs/guide/extending.md', 'extension'), { loader: 'ts' });
    const { functions, start } = await loadExtensions([write('guide.mjs', code)]);
    const patterns: string[] = [];
    await start({ bus: { subscribe: (pattern: string) => patterns.push(pattern) } } as never);
    assert.deepEqual([functions['fahrenheit']?.(35 as never), patterns], [95, ['/alarm/**']]);
  });

  it('are empty without modules', async () => {
    const { functions, steps, protocol } = await loadExtensions([]);
    assert.deepEqual([functions, steps, protocol], [{}, {}, undefined]);
  });

  const wrong: readonly (readonly [what: string, name: string, code: string, message: RegExp])[] = [
    ['a mistake in the code', 'a.mjs', 'let = 1', /a\.mjs cannot be loaded: Unexpected/],
    ['a missing package', 'b.mjs', 'import "not-there"', /Cannot find package 'not-there'/],
    [
      'an unknown field',
      'c.mjs',
      'export const step = {}',
      /takes no option step; did you mean steps\? Or give steps, functions, protocol, start/,
    ],
    ['no field', 'd.mjs', '', /it exports none of steps, functions, protocol, start/],
    ['a start that is no function', 'e.mjs', 'export const start = 5', /start of .*: give a function, not 5/],
  ];
  for (const [what, name, code, message] of wrong) {
    it(`are rejected with their file name for ${what}`, async () => {
      await assert.rejects(loadExtensions([write(name, code)]), { code: 'invalid-options', message });
    });
  }

  it('are rejected when two define the same name', async () => {
    const files = ['f.mjs', 'g.mjs'].map((name) => write(name, 'export const functions = { half: (x) => x / 2 };'));
    await assert.rejects(loadExtensions(files), /g\.mjs cannot be loaded: function half is also in .*f\.mjs/);
    await assert.rejects(
      loadExtensions([join(folder, 'absent.js')]),
      /absent\.js cannot be loaded: Cannot find module/,
    );
  });

  function write(name: string, code: string): string {
    const file = join(folder, name);
    writeFileSync(file, code);
    return file;
  }
});
