import assert from 'node:assert/strict';
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SaveDetector } from '../../../src/cli/project/file-stamps.ts';

describe('the file watcher of a project', () => {
  let folder: string;
  let saved: SaveDetector;
  const look = (times: number): boolean[] => Array.from({ length: times }, () => saved.consumeChange('part', [folder]));

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-saved-'));
    writeFileSync(join(folder, 'rule.yaml'), 'old');
    saved = new SaveDetector();
    assert.deepEqual(look(2), [false, false]);
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it('counts one change when an editor renames the file and writes a new one', () => {
    renameSync(join(folder, 'rule.yaml'), join(folder, 'rule.yaml~'));
    assert.deepEqual(look(1), [false]);
    writeFileSync(join(folder, 'rule.yaml'), 'new');
    assert.deepEqual(look(3), [false, true, false]);
  });

  it('detects a deleted file', () => {
    rmSync(join(folder, 'rule.yaml'));
    assert.deepEqual(look(3), [false, true, false]);
  });

  it('ignores temporary editor files and tests', () => {
    for (const name of ['.rule.yaml.swp', '#rule.yaml#', 'rule.yaml~', '4913', 'rule.yaml___jb_tmp___', 'a.test.mjs']) {
      writeFileSync(join(folder, name), '');
    }
    assert.deepEqual(look(2), [false, false]);
  });
});
