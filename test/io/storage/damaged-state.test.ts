import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { textToBytes } from '../../../src/base/text.js';
import type { DataFolder } from '../../../src/io/storage/data-folder.js';
import { openRealFolder } from './real-folder.js';

describe('a state store with a damaged log', () => {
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

  async function use<T>(work: (folder: DataFolder) => T | Promise<T>): Promise<T> {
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

  it('is not damaged while the log is whole', async () => {
    assert.equal(await readId(), undefined);
  });

  for (const [fault, change] of [
    ['a wrong byte', overwrite],
    ['a lost end', (bytes: Buffer, at: number) => bytes.subarray(0, at)],
  ] as const) {
    it(`is damaged after ${fault}, with one id over restarts`, async () => {
      spoil('second', change);
      const id = await readId();
      assert.notEqual(id, undefined);
      assert.deepEqual(await use(({ state }) => [state.damageId, ...state.tables()]), [id, 'a']);
    });
  }

  it('is damaged when its last file is gone, and says so once', async () => {
    rmSync(join(path, 'logs', '%24state'), { recursive: true });
    assert.equal(await use(({ loss }) => loss), 'records 1 to 3 of the state log cannot be read');
    assert.deepEqual(await use(({ loss, state }) => [loss, state.damageId !== undefined]), [undefined, true]);
  });

  it('notices new damage in front of known damage', async () => {
    spoil('second', overwrite);
    const known = await readId();
    spoil('first', overwrite);
    assert.ok(![known, undefined].includes(await readId()));
  });

  it('gives new damage a new id, also when it has hit the note of the old one', async () => {
    spoil('second', overwrite);
    const known = await readId();
    await use(({ state }) => state.table('a').put('later', textToBytes('value')));
    spoil('$store', overwrite);
    assert.ok(![known, undefined].includes(await readId()));
  });

  it('stays damaged when cleaning has deleted the damaged file @slow', async () => {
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
