/** What the tarball has, and how large it is. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { rootFolder } from '../integration/process-fixture.js';
import { findBrokenLinks } from '../docs/links.js';
import { installedFolder, installTimeoutMs, packInto, type UserFolder } from './user-folder.js';

const packedBytesMax = 3_000_000;

describe('the tarball', function tarball() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;
  let packed: string;
  let installed: string;
  let files: readonly string[];

  before(async () => {
    folder = await installedFolder();
    packed = await packInto(folder);
    installed = join(folder.path, 'node_modules/scalebus');
    files = (await folder.type(`tar -tzf ${packed}`)).replaceAll(/^package\//gm, '').split('\n');
  });

  it('is made of a source that compiles with no other global types than those of Node.js', async () => {
    const compiler = join(rootFolder, 'node_modules/typescript-native/bin/tsc');
    const project = join(rootFolder, 'tsconfig.build.json');
    await folder.type(`GOGC=400 node '${compiler}' -p '${project}' --noEmit --singleThreaded`);
  });

  it('has at most 3 MB', () => {
    const { size } = statSync(join(folder.path, packed));
    assert.ok(size <= packedBytesMax, `it has ${size} bytes`);
  });

  it('has its code in ASCII, because one wider character doubles the memory that a file takes', async () => {
    const code = await folder.type(`tar -xzf ${packed} package/dist/chunks && ls package/dist/chunks`);
    const names = code.trim().split('\n');
    assert.ok(names.includes('page.cjs'));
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

  it('leaves out the decisions, which only maintainers read', () => {
    assert.deepEqual(
      files.filter((path) => path.startsWith('docs/decisions')),
      [],
    );
  });

  it('has the code of a node once', () => {
    const dist = join(installed, 'dist');
    const holders = readdirSync(dist, { recursive: true, encoding: 'utf8' })
      .filter((name) => /\.c?js$/.test(name))
      .filter((name) => readFileSync(join(dist, name), 'utf8').includes('function createNode('));
    assert.equal(holders.length, 1, holders.join());
  });

  it('has the licence of each package that is a part of its code', () => {
    const read = (path: string): string => readFileSync(join(installed, path), 'utf8');
    const code = files.filter((path) => /^dist\/.*\.c?js$/.test(path)).map(read);
    const parts = new Set(code.join('').match(/(?<=^ *\/\/ \S*node_modules\/)(?:@[\w-]+\/)?[\w.-]+/gm));
    const licensed = read('dist/chunks/LICENSES.txt').match(/(?<=contains parts of )[^,]+(?=.*\n\n\S)/g) ?? [];
    assert.ok(parts.has('cborg'));
    assert.deepEqual([...parts].toSorted(), licensed.toSorted());
  });

  it('has every file and heading that its documents link to', () => {
    const documents = files.filter((path) => path.endsWith('.md'));
    assert.ok(documents.includes('README.md') && documents.includes('docs/guide/rules.md'));
    assert.deepEqual(findBrokenLinks(installed, documents), []);
  });

  it('finds each name that its chunks require, also in the packages that the user has got', async () => {
    folder.write(
      'node_modules/scalebus/dist/chunks/names.mjs',
      `import assert from 'node:assert/strict';
      import { readdirSync, readFileSync } from 'node:fs';
      import { createRequire } from 'node:module';
      const require = createRequire(import.meta.url);
      const read = (name) => readFileSync(new URL(name, import.meta.url), 'utf8');
      const chunks = readdirSync(import.meta.dirname).filter((name) => name.endsWith('.cjs'));
      const code = [...chunks, '../cli/main.cjs', '../testing/index.cjs'].map(read).join('');
      for (const [, name] of code.matchAll(/\\$loader\\.kept\\("(.+?)"\\)/g)) require('./loader.cjs').keep(name)(await import(name));
      let count = 0;
      for (const [, fields, path] of code.matchAll(/^const (.+) = require\\("(.+)"\\);$/gm)) {
        for (const [, name] of fields.matchAll(/[{,] ([\\w$]+)/g)) assert.ok(name in require(path), name + ' of ' + path);
        if (/^[\\w$]+$/.test(fields)) assert.equal(require(path).__esModule && require(path).default, undefined, path);
        count += 1;
      }
      console.log(String(count));`,
    );
    try {
      assert.ok(Number(await folder.type('node node_modules/scalebus/dist/chunks/names.mjs')) > 100);
    } finally {
      rmSync(join(installed, 'dist/chunks/names.mjs'));
    }
  });

  for (const [format, load] of [
    ['import', "(await import('scalebus'))"],
    ['require', "require('scalebus')"],
  ] as const) {
    it(`names its functions in a stack trace, and their source above them, after ${format}`, async () => {
      folder.write(
        'stack.cjs',
        `(async () => ${load}.createNode({ name: 'no name' }))().catch((e) => console.log(e.stack))`,
      );
      const stack = await folder.type('node stack.cjs');
      const [, file = '', line = ''] =
        /at (?:\w+\.)?createNode .*?\((.+):(\d+):\d+\)/.exec(stack) ?? assert.fail(stack);
      const before = readFileSync(file, 'utf8').split('\n').slice(0, Number(line));
      assert.match(before.findLast((text) => text.startsWith('// src/')) ?? '', /create-node\.ts$/);
    });
  }
});
