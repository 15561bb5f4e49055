import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { NodeFiles } from '../../../src/io/nodejs/node-files.ts';
import { makeFolder } from '../storage/real-folder.ts';
import { asOnSystem } from './other-system.ts';

describe('the lock of a data directory', () => {
  it('names the process that holds it, and leaves no files behind', async () => {
    const { path, remove } = makeFolder();
    try {
      const unlock = await new NodeFiles(path).lock();
      await assert.rejects(new NodeFiles(path).lock(), {
        code: 'in-use',
        message: new RegExp(`process ${process.pid} `),
      });
      await unlock();
      assert.deepEqual(readdirSync(path), []);
    } finally {
      remove();
    }
  });

  it('is granted to at most one of several concurrent callers @slow', async () => {
    const { path, remove } = makeFolder();
    try {
      const results = await Promise.allSettled([1, 2, 3].map(() => new NodeFiles(path).lock()));
      const given = results.filter((result) => result.status === 'fulfilled');
      assert.ok(given.length <= 1);
      for (const { value: unlock } of given) await unlock();
      const unlock = await new NodeFiles(path).lock();
      await unlock();
    } finally {
      remove();
    }
  });

  it('is ignored when its process was killed @slow', async () => {
    const { path, remove } = makeFolder();
    try {
      const script = `
        require('node:net').createServer().listen(${JSON.stringify(join(path, 'lock-1-00'))}, () => process.kill(process.pid, 'SIGKILL'));`;
      assert.equal(spawnSync(process.execPath, ['-e', script]).signal, 'SIGKILL');
      assert.deepEqual(readdirSync(path), ['lock-1-00']);
      const unlock = await new NodeFiles(path).lock();
      await unlock();
      assert.deepEqual(readdirSync(path), []);
    } finally {
      remove();
    }
  });

  for (const system of ['linux', 'darwin'] as const) {
    it(`works in a directory whose path is too long for a socket, as on ${system} @slow`, async function long() {
      if (process.platform !== 'linux' && process.platform !== system) this.skip();
      const { path, remove } = makeFolder();
      const deep = join(path, 'd'.repeat(120));
      mkdirSync(deep);
      writeFileSync(join(deep, 'kept'), '');
      try {
        await asOnSystem(system, async () => {
          const unlock = await new NodeFiles(deep).lock();
          await assert.rejects(new NodeFiles(deep).lock(), { code: 'in-use' });
          await unlock();
        });
        assert.deepEqual(readdirSync(deep), ['kept']);
      } finally {
        remove();
      }
    });
  }

  it('reports why a directory cannot be used', async () => {
    const { path, remove } = makeFolder();
    try {
      writeFileSync(join(path, 'file'), '');
      await assert.rejects(new NodeFiles(join(path, 'file')).lock(), { code: 'disk-failed', message: /file.*EEXIST/ });
      await assert.rejects(new NodeFiles(join(path, 'file', 'in')).lock(), { code: 'disk-failed', message: /ENOTDIR/ });
    } finally {
      remove();
    }
  });
});
