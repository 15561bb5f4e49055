/** What the tarball has. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { findCommit } from '../../scripts/package/find-commit.ts';
import { rootFolder } from '../integration/process-fixture.ts';
import { findBrokenLinks } from '../docs/links.ts';
import { installedFolder, installTimeoutMs, packInto, type UserFolder } from './user-folder.ts';

describe('the tarball', function tarball() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;
  let installed: string;
  let files: readonly string[];

  before(async () => {
    folder = await installedFolder();
    const packed = await packInto(folder);
    installed = join(folder.path, 'node_modules/scalebus');
    files = (await folder.type(`tar -tzf ${packed}`)).replaceAll(/^package\//gm, '').split('\n');
  });

  const read = (path: string): string => readFileSync(join(installed, path), 'utf8');

  it('is built from source that compiles with only the global types of Node.js', async () => {
    const compiler = join(rootFolder, 'node_modules/typescript-native/bin/tsc');
    const project = join(rootFolder, 'tsconfig.build.json');
    await folder.type(`GOGC=400 node '${compiler}' -p '${project}' --noEmit --singleThreaded`);
  });

  it('has its code in ASCII, because one wider character doubles the memory that a file takes', () => {
    const chunks = files.filter((path) => /^dist\/chunks\/.*\.cjs$/.test(path));
    assert.ok(chunks.includes('dist/chunks/page.cjs'));
    assert.deepEqual(
      chunks.filter((path) => /\P{ASCII}/u.test(read(path))),
      [],
    );
  });

  it('records its commit', async () => {
    assert.equal(await folder.readCommit('.'), String(findCommit(rootFolder, process.env)));
  });

  it('refuses a chunk of another build, as happens if the package is replaced while a process runs', async () => {
    const chunk = files.find((path) => /^dist\/chunks\/rules\..*\.cjs$/.test(path)) ?? assert.fail('no chunk of rules');
    const other = join(installed, 'dist/chunks/other.cjs');
    folder.write('node_modules/scalebus/dist/chunks/other.cjs', read(chunk).replace(/forBuild\("\w+/, '$&0'));
    try {
      await assert.rejects(
        folder.type(`node '${other}'`),
        /was replaced while this process ran[^]*ERR_PACKAGE_REPLACED/,
      );
    } finally {
      rmSync(other);
    }
  });

  it('gives the same error for a chunk that the new package does not have', async () => {
    const chunk = join(installed, 'dist/chunks/objects.start.cjs');
    folder.write(
      'replaced.mjs',
      `import { createNode } from 'scalebus';
const node = createNode({ port: 0, seeds: [], logger: false });
await node.start();
await node.objects.define('o', { state: {}, methods: {} }).catch((error) => console.log(error.code, error.message));
await node.stop();`,
    );
    await folder.isolate();
    renameSync(chunk, `${chunk}.away`);
    try {
      assert.match(await folder.type('node replaced.mjs'), /^ERR_PACKAGE_REPLACED .* Restart the process/);
    } finally {
      renameSync(`${chunk}.away`, chunk);
      await folder.stop();
    }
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

  it('omits the source and the decision records, which only maintainers read', () => {
    assert.deepEqual(
      files.filter((path) => path.startsWith('src/') || path.startsWith('docs/decisions')),
      [],
    );
  });

  it('contains the code of a node only once', () => {
    const dist = join(installed, 'dist');
    const holders = readdirSync(dist, { recursive: true, encoding: 'utf8' })
      .filter((name) => /\.c?js$/.test(name))
      .filter((name) => readFileSync(join(dist, name), 'utf8').includes('function createNode('));
    assert.equal(holders.length, 1, holders.join());
  });

  it('has the licence of each bundled package', () => {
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

  it('resolves each name that its chunks require, also in the packages that the user has installed', async () => {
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
      for (const [, fields, path] of code.matchAll(/^const (\\{[^}]*\\}|[\\w$]+) = require\\("([^"]+)"\\);/gm)) {
        for (const [, name] of fields.matchAll(/[{,]\\s+([\\w$]+)/g)) assert.ok(name in require(path), name + ' of ' + path);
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
});
