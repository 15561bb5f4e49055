import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { readNamedBlock } from './snippets.ts';

const toUrl = (path: string): string => pathToFileURL(resolve(path)).href;

describe('the recipes', function () {
  this.timeout(240_000);
  // A voter keeps its address. The port is below those that systems give to outgoing connections.
  const port = 20_000 + Math.floor(Math.random() * 12_000);
  let folder = '';
  beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'recipe-'))));
  afterEach(() => rmSync(folder, { recursive: true }));

  /** Gives the lines that a recipe prints. With `dieBefore`, its process is killed when it comes to that statement. */
  function run(name: 'outbox' | 'saga', argument: string, dieBefore?: string): string[] {
    const code = readNamedBlock('docs/guide/recipes.md', name)
      .replace("'scalebus'", `'${toUrl('src/index.ts')}'`)
      .replace("'zod'", `'${import.meta.resolve('zod')}'`)
      .replace('createNode({', `$& port: ${port}, seeds: [],`);
    const file = join(folder, `${name}.mts`);
    const crashing =
      dieBefore === undefined ? code : code.replace(dieBefore, "process.kill(process.pid, 'SIGKILL'); $&");
    writeFileSync(file, `process.chdir(${JSON.stringify(folder)});\n${crashing}`);
    const { status, signal, stdout, stderr } = spawnSync(process.execPath, [file, argument], {
      encoding: 'utf8',
      timeout: 90_000,
    });
    assert.equal(signal ?? status, dieBefore === undefined ? 0 : 'SIGKILL', stderr);
    return stdout.split('\n').slice(0, -1);
  }

  it('store one event for each committed order, wherever the outbox crashes', () => {
    run('outbox', '1', "db.exec('COMMIT')");
    run('outbox', '2', 'await relay()');
    run('outbox', '3', "db.prepare('DELETE");
    assert.deepEqual(run('outbox', '3'), ['/order/2/placed 950', '/order/3/placed 950']);
  });

  it('charge once if the saga crashes between its steps', () => {
    assert.deepEqual(run('saga', '950', "return 'paid'"), ['reserved boiler for acme', 'charged 950']);
    assert.deepEqual(run('saga', '950'), ['paid']);
  });

  it('compensate once if the saga crashes after a refusal, or is started again', () => {
    assert.deepEqual(run('saga', '5000', 'await stockClient.release'), ['reserved boiler for acme']);
    assert.deepEqual(run('saga', '5000'), ['released boiler', 'declined']);
    assert.deepEqual(run('saga', '5000'), ['declined']);
  });
});
