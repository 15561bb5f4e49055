import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { makeFolder, openRealFolder } from './real-folder.ts';

const fixture = 'test/fixtures/data-format-1';

describe('a data directory that cannot be used', () => {
  it('names the process that has locked it @slow', async () => {
    const { path, remove } = makeFolder();
    const child = fork('test/integration/log-writer.ts', [path]);
    const ended = once(child, 'exit');
    try {
      // It has the folder since before its first record.
      await once(child, 'message');
      await assert.rejects(openRealFolder(path), { code: 'in-use', message: new RegExp(`process ${child.pid} `) });
      child.kill('SIGKILL');
      await ended;
      await (await openRealFolder(path)).close();
    } finally {
      child.kill('SIGKILL');
      await ended;
      remove();
    }
  });

  it('reports that it is read-only, and stays unchanged', async function readOnly() {
    if (process.platform === 'win32') this.skip();
    const isRoot = process.getuid?.() === 0;
    const { path, remove } = makeFolder();
    cpSync(fixture, path, { recursive: true });
    chmodSync(path, 0o555);
    // Root may write everywhere.
    if (isRoot) process.seteuid?.(65_534);
    try {
      await assert.rejects(openRealFolder(path), { code: 'disk-failed', message: /scalebus-log-.*EACCES/ });
    } finally {
      if (isRoot) process.seteuid?.(0);
      chmodSync(path, 0o755);
    }
    assert.deepEqual(readdirSync(path), readdirSync(fixture));
    remove();
  });

  it('refuses only the log of a newer release, while the other logs can be used', async () => {
    const { path, remove } = makeFolder();
    cpSync(fixture, path, { recursive: true });
    const last = join(path, 'logs/cut', readdirSync(join(path, 'logs/cut')).toSorted().at(-1) ?? '');
    const bytes = readFileSync(last);
    for (const copy of [0, 64]) {
      bytes.writeUInt16LE(2, copy + 4);
      bytes.writeUInt32LE(crc32(bytes.subarray(copy, copy + 60)), copy + 60);
    }
    writeFileSync(last, bytes);
    const folder = await openRealFolder(path);
    try {
      await assert.rejects(folder.logs.open('cut'), {
        code: 'incompatible',
        message: /log cut has format 2.*newer release/,
      });
      assert.deepEqual(readFileSync(last), bytes);
      assert.equal((await folder.logs.open('Readings/ä')).next, 201);
    } finally {
      await folder.close();
      remove();
    }
  });
});
