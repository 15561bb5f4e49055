import assert from 'node:assert/strict';
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SavedParts } from '../../../src/cli/project/file-stamps.js';

describe('the saved parts of a project', () => {
  let folder: string;
  let saved: SavedParts;
  const look = (times: number): boolean[] => Array.from({ length: times }, () => saved.take('part', [folder]));

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-saved-'));
    writeFileSync(join(folder, 'rule.yaml'), 'old');
    saved = new SavedParts();
    assert.deepEqual(look(2), [false, false]);
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it('count one change when an editor moves the file away and writes a new one', () => {
    renameSync(join(folder, 'rule.yaml'), join(folder, 'rule.yaml~'));
    assert.deepEqual(look(1), [false]);
    writeFileSync(join(folder, 'rule.yaml'), 'new');
    assert.deepEqual(look(3), [false, true, false]);
  });

  it('count a deleted file', () => {
    rmSync(join(folder, 'rule.yaml'));
    assert.deepEqual(look(3), [false, true, false]);
  });

  it('leave out the files of editors, and tests', () => {
    for (const name of ['.rule.yaml.swp', '#rule.yaml#', 'rule.yaml~', '4913', 'rule.yaml___jb_tmp___', 'a.test.mjs']) {
      writeFileSync(join(folder, name), '');
    }
    assert.deepEqual(look(2), [false, false]);
  });
});
