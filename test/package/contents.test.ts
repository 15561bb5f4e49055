/** What the tarball has, and how large it is. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { rootFolder } from '../integration/process-fixture.js';
import { installedFolder, installTimeoutMs, packInto, type UserFolder } from './user-folder.js';

const packedBytesMax = 3_000_000;

describe('the tarball', function tarball() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;
  let packed: string;
  let files: readonly string[];

  before(async () => {
    folder = await installedFolder();
    packed = await packInto(folder);
    files = (await folder.type(`tar -tzf ${packed}`)).replaceAll(/^package\//gm, '').split('\n');
  });

  it('has at most 3 MB', () => {
    const { size } = statSync(join(folder.path, packed));
    assert.ok(size <= packedBytesMax, `it has ${size} bytes`);
  });

  it('has its code in ASCII, because one wider character doubles the memory that a file takes', async () => {
    const code = await folder.type(`tar -xzf ${packed} package/dist/chunks && ls package/dist/chunks`);
    const names = code.trim().split('\n');
    assert.ok(names.includes('commonjs.cjs'));
    const read = (name: string): string => readFileSync(join(folder.path, 'package/dist/chunks', name), 'utf8');
    assert.deepEqual(
      names.filter((name) => /\P{ASCII}/u.test(read(name))),
      [],
    );
  });

  it('has the code and the types of every entry in both module formats, the guides and the files for deployments', () => {
    const manifest = readFileSync(join(rootFolder, 'package.json'), 'utf8');
    const entries = Array.from(manifest.matchAll(/"(?:\.\/)?(dist\/[^"]+)"/g), ([, path = '']) => path);
    assert.ok(entries.includes('dist/testing/index.d.cts') && entries.includes('dist/cli/main.js'));
    const schemas = ['config', 'resources', 'rule', 'product', 'profile'].map((type) => `dist/schemas/${type}.json`);
    const others = ['docs/guide', 'docs/reference', 'deploy'].flatMap((name) =>
      readdirSync(join(rootFolder, name), { recursive: true, encoding: 'utf8' })
        .filter((path) => /(?:\.(?:md|yaml|json|service)|Dockerfile)$/.test(path))
        .map((path) => `${name}/${path}`),
    );
    assert.deepEqual(
      [...entries, ...schemas, ...others].filter((path) => !files.includes(path)),
      [],
    );
  });

  for (const [format, flags] of [
    ['an ES module', ''],
    ['CommonJS', '--no-experimental-require-module'],
  ] as const) {
    it(`names its functions in a stack trace, as ${format}`, async () => {
      folder.write(
        'stack.cjs',
        "try { require('scalebus').createNode({ name: 'no name' }) } catch (e) { console.log(e.stack) }",
      );
      const stack = await folder.type(`node ${flags} stack.cjs`);
      const [, file = '', line = ''] =
        /at (?:\w+\.)?createNode .*?\((?:file:\/\/)?(.+):(\d+):\d+\)/.exec(stack) ?? assert.fail(stack);
      assert.equal(file.endsWith('.cjs'), format === 'CommonJS', file);
      if (format === 'CommonJS') return;
      const before = readFileSync(file, 'utf8').split('\n').slice(0, Number(line));
      assert.match(before.findLast((text) => text.startsWith('// src/')) ?? '', /create-node\.ts$/);
    });
  }
});
