import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { countVoters, resolveRegistry } from '../../../src/state/registry/options.ts';
import { resolveNodeConfig } from '../../../src/cli/node-config.ts';
import { initProject } from '../../../src/cli/project/init-project.ts';
import { findNodeFiles } from '../../../src/cli/project/project-layout.ts';
import { readNamedBlock } from '../../docs/snippets.ts';

const tutorial = 'docs/tutorials/device-platform.md';

describe('scalebus init', () => {
  let folder: string;
  const read = (path: string): string => readFileSync(join(folder, path), 'utf8');
  const write = (path: string, text: string): void => writeFileSync(join(folder, path), text);

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-init-'));
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it('writes new secrets into files that only their owner can read, and into no other file', function modes() {
    if (process.platform === 'win32') this.skip();
    initProject(folder, 3);
    const files = readFiles(folder);
    const secrets = Object.entries(files).filter(([path]) => /^secrets\/\w/.test(path));
    assert.equal(secrets.length, 4);
    for (const [path, text] of secrets) {
      assert.match(text, /^[\da-f]{24,}\n$/);
      assert.equal(statSync(join(folder, path)).mode & 0o777, 0o600);
      assert.equal(Object.values(files).filter((other) => other.includes(text.trim())).length, 1, path);
    }
    assert.equal(statSync(join(folder, 'secrets')).mode & 0o777, 0o700);
    rmSync(join(folder, 'secrets'), { recursive: true });
    initProject(folder, 1);
    for (const [path, text] of secrets) assert.notEqual(read(path), text);
    assert.deepEqual(Object.keys(readFiles(folder)), Object.keys(files));
  });

  it('hides secrets and data from git, even if the directory has its own .gitignore', () => {
    write('.gitignore', 'dist\n');
    initProject(folder, 1);
    write('data/stored', '');
    const git = (...words: string[]): string => execFileSync('git', words, { cwd: folder, encoding: 'utf8' });
    git('init', '--quiet');
    const seen = git('ls-files', '--others', '--exclude-standard');
    assert.match(seen, /^node\.yaml$/m);
    assert.doesNotMatch(seen, /^(secrets|data)\//m);
  });

  it('warns that a new data key cannot decrypt the stored data', () => {
    const init = (): string => initProject(folder, 1).join('\n');
    init();
    rmSync(join(folder, 'secrets'), { recursive: true });
    assert.doesNotMatch(init(), /data key/);
    mkdirSync(join(folder, 'data/main'));
    assert.doesNotMatch(init(), /data key/);
    rmSync(join(folder, 'secrets'), { recursive: true });
    assert.match(init(), /new data key cannot open[^]*old secrets\/data-key back[^]*delete data\//);
  });

  it('advises ignoring node_modules if the existing .gitignore does not', () => {
    const advises = (): boolean => initProject(folder, 1).some((line) => line.includes('node_modules'));
    assert.equal(advises(), false);
    for (const text of ['dist', '# node_modules\n', 'node_modules\r\n', 'dist\n/node_modules/', '**/node_modules/*']) {
      write('.gitignore', text);
      assert.equal(advises(), text === 'dist' || text.startsWith('#'), text);
    }
  });

  it('writes nothing if git would see the secrets, or if package.json is malformed', () => {
    write('package.json', '{');
    assert.throws(() => initProject(folder, 1), /package\.json is not valid JSON/);
    write('package.json', '{}');
    mkdirSync(join(folder, 'secrets'));
    write('secrets/.gitignore', '*.pem\n');
    assert.throws(() => initProject(folder, 1), /secrets\/\.gitignore would let git see secrets/);
    assert.deepEqual(Object.keys(readFiles(folder)), ['package.json', 'secrets/.gitignore']);
  });

  it('overwrites no file, and does not restore deleted samples', () => {
    write('simulation.mjs', 'mine');
    assert.ok(initProject(folder, 1).includes('kept     simulation.mjs'));
    assert.equal(read('simulation.mjs'), 'mine');
    write('node.yaml', 'name: mine');
    rmSync(join(folder, 'resources/too-hot.yaml'));
    const before = readFiles(folder);
    initProject(folder, 1);
    assert.deepEqual(readFiles(folder), before);
    initProject(folder, 3);
    assert.deepEqual(readFiles(folder, /^nodes\//), before);
    assert.deepEqual(findNodeFiles(folder), ['nodes/a.yaml', 'nodes/b.yaml', 'nodes/c.yaml']);
  });

  it('adds only missing scripts to package.json, and keeps its layout', () => {
    const toText = (scripts: object): string =>
      `${JSON.stringify({ name: 'x', scripts, dependencies: { scalebus: 'file:x.tgz' } }, undefined, '\t')}\n`;
    write('package.json', toText({ test: 'mocha' }));
    assert.match(initProject(folder, 1).join('\n'), /kept +your script test/);
    assert.equal(read('package.json'), toText({ test: 'mocha', dev: 'scalebus dev' }));
    write('package.json', toText({ test: 'echo "Error: no test specified" && exit 1', dev: 'vite' }));
    initProject(folder, 1);
    assert.equal(read('package.json'), toText({ test: 'node --test', dev: 'vite' }));
  });

  for (const count of [1, 3] as const) {
    it(`chooses the safe values for ${count} of its nodes`, () => {
      initProject(folder, count);
      const files = findNodeFiles(folder);
      assert.equal(files.length, count);
      for (const file of files) {
        const { node, mqtt, warnings } = resolveNodeConfig({ config: join(folder, file) }, {});
        assert.deepEqual([mqtt?.logins, warnings], [[{ kind: 'devices' }], []]);
        assert.equal(node.key, read('secrets/cluster-key').trim());
        assert.equal(node.dataKeyFile, join(folder, 'secrets/data-key'));
        assert.equal(countVoters(resolveRegistry(node.registry)), count === 3 ? 3 : 0);
        // With the usual time, the fastest of three nodes warns that it is alone.
        assert.equal(node.joinTimeoutMs, count === 3 ? 30_000 : undefined);
      }
    });
  }

  it('reproduces examples/device-platform together with the files of the tutorial', () => {
    initProject(folder, 1);
    initProject(folder, 3);
    for (const name of ['too-hot.yaml', 'postgresql.yaml']) {
      write(`resources/${name}`, `${readNamedBlock(tutorial, name)}\n`);
    }
    assert.deepEqual(
      readFiles('examples/device-platform', /^README\.md$/),
      readFiles(folder, /^(secrets\/|data\/|package\.json$)/),
    );
    for (const line of readNamedBlock(tutorial, 'cluster').split('\n')) {
      assert.ok(read('nodes/b.yaml').includes(line), line);
    }
  });
});

/** The text of each file by its path. */
function readFiles(folder: string, without?: RegExp): Record<string, string> {
  const paths = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .map((path) => path.replaceAll('\\', '/'))
    .filter((path) => statSync(join(folder, path)).isFile() && without?.test(path) !== true)
    .toSorted();
  return Object.fromEntries(paths.map((path) => [path, readFileSync(join(folder, path), 'utf8')]));
}
