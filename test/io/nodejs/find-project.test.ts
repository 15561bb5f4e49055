import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { isOtherProject, type Project } from '../../../src/base/project.ts';
import { findProject } from '../../../src/io/nodejs/find-project.ts';

describe('the project of a process', () => {
  let root: string;

  beforeEach(() => void (root = mkdtempSync(join(tmpdir(), 'scalebus-projects-'))));
  afterEach(() => rmSync(root, { recursive: true }));

  function write(files: Readonly<Record<string, string>>): void {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(root, name)), { recursive: true });
      writeFileSync(join(root, name), text);
    }
  }

  const ofScript = (script: string, cwd = '.'): Project =>
    findProject({ script: join(root, script), cwd: () => join(root, cwd) });
  const ofDirectory = (cwd: string): Project => findProject({ script: undefined, cwd: () => join(root, cwd) });

  it('is the package of its script, wherever and however it is started', () => {
    write({ 'shop/package.json': 'not JSON', 'shop/src/main.js': '', 'demo/package.json': '{}', 'demo/main.js': '' });
    symlinkSync(join(root, 'shop/src'), join(root, 'demo/link'), 'junction');
    for (const script of ['shop/src/main.js', 'shop/src/main', 'shop', 'demo/link/main.js']) {
      assert.deepEqual(ofScript(script, 'demo'), ofDirectory('shop'), script);
    }
    assert.ok(isOtherProject(ofScript('shop/src/main.js'), ofScript('demo/main.js')));
  });

  it('is the directory of a script without a package', () => {
    write({ 'shop/a.mjs': '', 'shop/b.mjs': '', 'demo/a.mjs': '' });
    assert.deepEqual(ofScript('shop/a.mjs'), ofScript('shop/b.mjs'));
    assert.ok(isOtherProject(ofScript('shop/a.mjs'), ofScript('demo/a.mjs')));
  });

  for (const [file, text, isOne] of [
    ['package.json', '{ "workspaces": ["apps/*"] }', true],
    ['pnpm-workspace.yaml', 'packages: [apps/*]', true],
    ['package.json', '{}', false],
  ] as const) {
    it(`${isOne ? 'includes' : 'excludes'} the other packages below a ${file} with ${text}`, () => {
      write({ [file]: text, 'apps/api/package.json': '{}', 'apps/web/package.json': '{}' });
      assert.equal(isOtherProject(ofScript('apps/api/main.js'), ofScript('apps/web/main.js')), !isOne);
    });
  }

  it('is that of the working directory for an installed tool, and for the command line in a clone', () => {
    write({
      'shop/package.json': '{}',
      'shop/src/main.js': '',
      'global/node_modules/runner/package.json': '{}',
      'clone/package.json': '{ "name": "scalebus" }',
    });
    for (const tool of ['global/node_modules/runner/bin.js', 'clone/main.js']) {
      assert.deepEqual(ofScript(tool, 'shop/src'), ofDirectory('shop'), tool);
    }
  });

  it('stays the same when its directory is renamed', () => {
    write({ 'shop/package.json': '{}' });
    const before = ofDirectory('shop');
    renameSync(join(root, 'shop'), join(root, 'store'));
    write({ 'shop/package.json': '{}' });
    assert.ok(!isOtherProject(before, ofDirectory('store')));
    assert.ok(isOtherProject(ofDirectory('shop'), ofDirectory('store')));
  });

  it('exists for a script whose directory is gone', () => {
    assert.ok(isOtherProject(ofScript('shop/main.js'), ofScript('demo/main.js')));
  });
});
