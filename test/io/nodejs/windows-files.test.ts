import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { NodeFiles } from '../../../src/io/nodejs/node-files.ts';
import { retryWhileBlocked } from '../../../src/io/nodejs/windows-files.ts';
import { logDirectoryName } from '../../../src/io/storage/log-names.ts';
import { makeFolder } from '../storage/real-folder.ts';
import { asOnSystem } from './other-system.ts';

describe('names that Windows reserves', () => {
  const reserved = ['aux', 'con.x', 'nul.', 'com1', 'lpt9', 'prn', 'stream/a.', '..'].map(logDirectoryName);
  const escaped = ['%61ux', '%63on.x', '%6eul%2e', '%63om1', '%6cpt9', '%70rn', 'stream%2fa%2e', '%2e%2e'];
  const others = ['console', 'a.aux', 'AUX', '.', '%61ux', 'a%2e'].map(logDirectoryName);

  for (const [writer, reader, onDisk] of [
    ['win32', 'win32', escaped],
    ['win32', 'linux', escaped],
    ['linux', 'win32', reserved],
  ] as const) {
    it(`are written on ${writer}, and found on ${reader}`, async () => {
      const { path, remove } = makeFolder();
      const files = new NodeFiles(path);
      const names = [...reserved, ...others].toSorted();
      try {
        await asOnSystem(writer, async () => {
          for (const name of names) await files.makeFolder(`${name}/inner`);
        });
        assert.deepEqual(readdirSync(path).toSorted(), [...onDisk, ...others].toSorted());
        await asOnSystem(reader, async () => {
          assert.deepEqual((await files.list('')).map(({ name }) => name).toSorted(), names);
          for (const name of names) assert.deepEqual(await files.list(name), [{ name: 'inner', bytes: 0 }], name);
        });
      } finally {
        remove();
      }
    });
  }
});

describe('a rename that is refused', () => {
  for (const [title, system, code, refusals, expected] of [
    ['is repeated on Windows until the scanner lets go', 'win32', 'EPERM', 3, 'done after 4'],
    ['is given up on Windows in the end', 'win32', 'EBUSY', 99, 'EBUSY after 12'],
    ['is not repeated for a missing file', 'win32', 'ENOENT', 3, 'ENOENT after 1'],
    ['is not repeated on Linux', 'linux', 'EPERM', 3, 'EPERM after 1'],
  ] as const) {
    it(title, () =>
      asOnSystem(system, async () => {
        let calls = 0;
        const call = (): Promise<void> =>
          (calls += 1) <= refusals ? Promise.reject(Object.assign(new Error(code), { code })) : Promise.resolve();
        const outcome = await retryWhileBlocked(call, () => Promise.resolve()).then(
          () => 'done',
          (error: unknown) => String(error).replace('Error: ', ''),
        );
        assert.equal(`${outcome} after ${calls}`, expected);
      }),
    );
  }
});
