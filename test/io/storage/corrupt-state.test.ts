import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { textToBytes } from '../../../src/base/text.ts';
import type { DataDirectory } from '../../../src/io/storage/data-directory.ts';
import { openRealFolder } from './real-folder.ts';

describe('a state store with a corrupt log', () => {
  let path: string;

  beforeEach(async () => {
    path = mkdtempSync(join(tmpdir(), 'scalebus-state-'));
    await use(async ({ state }) => {
      for (const key of ['first', 'second', 'third']) {
        state.table('a').put(key, textToBytes('value'));
        await state.stored();
      }
    });
  });

  afterEach(() => rmSync(path, { recursive: true }));

  async function use<T>(work: (folder: DataDirectory) => T | Promise<T>): Promise<T> {
    const folder = await openRealFolder(path);
    try {
      return await work(folder);
    } finally {
      await folder.close();
    }
  }

  const readId = (): Promise<number | undefined> => use(({ state }) => state.damageId);

  function spoil(key: string, change: (bytes: Buffer, at: number) => Buffer): void {
    const folder = join(path, 'logs', '%24state');
    for (const name of readdirSync(folder)) {
      const bytes = readFileSync(join(folder, name));
      if (bytes.includes(key)) writeFileSync(join(folder, name), change(bytes, bytes.indexOf(key)));
    }
  }

  it('reports no corruption while the log is intact', async () => {
    assert.equal(await readId(), undefined);
  });

  for (const [fault, change] of [
    ['a wrong byte', overwrite],
    ['a lost end', (bytes: Buffer, at: number) => bytes.subarray(0, at)],
  ] as const) {
    it(`reports corruption after ${fault}, with the same id across restarts`, async () => {
      spoil('second', change);
      const id = await readId();
      assert.notEqual(id, undefined);
      assert.deepEqual(await use(({ state }) => [state.damageId, ...state.tables()]), [id, 'a']);
    });
  }

  it('reports corruption when its last file is gone, and reports the loss once', async () => {
    rmSync(join(path, 'logs', '%24state'), { recursive: true });
    assert.equal(await use(({ loss }) => loss), 'records 1 to 3 of the state log cannot be read');
    assert.deepEqual(await use(({ loss, state }) => [loss, state.damageId !== undefined]), [undefined, true]);
  });

  it('detects new corruption before a known corrupt range', async () => {
    spoil('second', overwrite);
    const known = await readId();
    spoil('first', overwrite);
    assert.ok(![known, undefined].includes(await readId()));
  });

  it('gives new corruption a new id, even if it hit the record of the old one', async () => {
    spoil('second', overwrite);
    const known = await readId();
    await use(({ state }) => state.table('a').put('later', textToBytes('value')));
    spoil('$store', overwrite);
    assert.ok(![known, undefined].includes(await readId()));
  });

  it('still reports corruption after compaction has deleted the corrupt file @slow', async () => {
    spoil('second', overwrite);
    const [damaged] = readdirSync(join(path, 'logs', '%24state'));
    await use(async ({ state }) => {
      while (readdirSync(join(path, 'logs', '%24state')).some((name) => name === damaged)) {
        state.table('a').put('large', new Uint8Array(0x10_0000));
        await state.stored();
      }
    });
    assert.notEqual(await readId(), undefined);
  });
});

function overwrite(bytes: Buffer, at: number): Buffer {
  return bytes.fill(0, at, at + 1);
}
