import assert from 'node:assert/strict';
import type { Files } from '../../../src/io/storage/files.ts';
import { describeCases, type TestRunner, useFixture, type Waiter } from '../../../src/testing/conformance/suite.ts';

/** An empty data folder, made anew for each test. */
export interface FilesFixture extends Waiter {
  readonly files: Files;
  /** The same folder as another process sees it. */
  readonly others: Files;
  stop(): Promise<void>;
}

/** What every implementation of `Files` must do while the disk is sound. */
export function checkFiles(runner: TestRunner, name: string, make: () => Promise<FilesFixture>): void {
  describeCases(runner, `${name} as files`, cases, async (check) =>
    useFixture(await make(), (fixture) => fixture.settle(check(fixture.files, fixture))),
  );
}

type Case = (files: Files, fixture: FilesFixture) => Promise<void>;

const cases: Readonly<Record<string, Case>> = {
  'writes parts in a row, reads them back, and says where the file ends': async (files) => {
    const file = await files.open('a', 'create');
    await file.write([Uint8Array.of(1, 2), new Uint8Array(0), Uint8Array.of(3)], 0);
    await file.write([Uint8Array.of(9)], 1);
    await file.sync();
    assert.equal(await file.size(), 3);
    const bytes = new Uint8Array(5);
    assert.equal(await file.read(bytes, 1), 2);
    assert.deepEqual([...bytes], [9, 3, 0, 0, 0]);
    assert.equal(await file.read(bytes, 3), 0);
    await file.close();
  },

  'says that an open file was removed': async (files) => {
    const file = await files.open('a', 'create');
    assert.equal(await file.isRemoved(), false);
    await files.remove('a');
    assert.equal(await file.isRemoved(), true);
    await file.close();
  },

  'fills a hole with zeros': async (files) => {
    const file = await files.open('a', 'create');
    await file.write([Uint8Array.of(7)], 4);
    const bytes = new Uint8Array(8).fill(1);
    assert.equal(await file.read(bytes, 0), 5);
    assert.deepEqual([...bytes], [0, 0, 0, 0, 7, 1, 1, 1]);
    await file.close();
  },

  'keeps what several files and folders hold apart': async (files) => {
    await files.makeFolder('x/y');
    await files.makeFolder('x/y');
    for (const [index, path] of ['x/a', 'x/y/a', 'b'].entries()) {
      const file = await files.open(path, 'create');
      await file.write([new Uint8Array(index + 1)], 0);
      await file.close();
    }
    await files.syncFolder('x/y');
    const sorted = (await files.list('x')).toSorted((a, b) => a.name.localeCompare(b.name));
    assert.deepEqual(sorted, [
      { name: 'a', bytes: 1 },
      { name: 'y', bytes: 0 },
    ]);
    assert.deepEqual(await files.list('x/y'), [{ name: 'a', bytes: 2 }]);
    assert.deepEqual(await files.list('none'), []);
  },

  'creates no file that exists, and opens none that does not': async (files) => {
    await (await files.open('a', 'create')).close();
    await assert.rejects(files.open('a', 'create'), { code: 'disk-failed' });
    await assert.rejects(files.open('b', 'read'), { code: 'not-found' });
    await assert.rejects(files.open('b', 'write'), { code: 'not-found' });
  },

  'replaces a file by renaming, and removes what is there or not': async (files) => {
    for (const [path, byte] of [
      ['a', 1],
      ['b', 2],
    ] as const) {
      const file = await files.open(path, 'create');
      await file.write([Uint8Array.of(byte)], 0);
      await file.close();
    }
    await files.rename('a', 'b');
    await files.syncFolder('');
    const file = await files.open('b', 'read');
    const bytes = new Uint8Array(1);
    await file.read(bytes, 0);
    await file.close();
    assert.deepEqual([...bytes], [1]);
    await files.remove('b');
    await files.remove('b');
    assert.equal((await files.list('')).length, 0);
  },

  'lets an open file be read after it was removed': async (files) => {
    const file = await files.open('a', 'create');
    await file.write([Uint8Array.of(5)], 0);
    await files.remove('a');
    const bytes = new Uint8Array(1);
    assert.equal(await file.read(bytes, 0), 1);
    await file.close();
  },

  'gives the folder to one process at a time': async (files, { others }) => {
    const unlock = await files.lock();
    await assert.rejects(others.lock(), { code: 'in-use' });
    await unlock();
    const unlockOther = await others.lock();
    await assert.rejects(files.lock(), { code: 'in-use' });
    await unlockOther();
  },

  'knows the space of the disk': async (files) => {
    const { freeBytes, totalBytes } = await files.space();
    assert.ok(freeBytes > 0 && freeBytes <= totalBytes);
  },
};
