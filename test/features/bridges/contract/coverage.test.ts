import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { builtInConnectors } from '../../../../src/features/bridges/built-in-connectors.ts';

describe('the contract suite of bridges', () => {
  it('runs on every built-in connector', () => {
    const named = ['..', '../../../servers']
      .map((folder) => join(import.meta.dirname, folder))
      .flatMap((folder) => readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)))
      .filter((path) => path.endsWith('.test.ts'))
      .flatMap((path) => readFileSync(path, 'utf8').match(/(?<=checkContract\(\s*')[\w-]+/g) ?? []);
    const joined = new Set(named);
    assert.deepEqual(
      Object.keys(builtInConnectors).filter((type) => !joined.has(type)),
      [],
    );
  });
});
