import assert from 'node:assert/strict';
import { readlinkSync } from 'node:fs';
import { hasNamespaces } from '../../scripts/gates/run-command.ts';
import { findExamples, runExample } from '../docs/run-snippets.ts';
import { installedFolder, installTimeoutMs, type UserFolder } from '../package/user-folder.ts';
import { skipBecause } from '../servers/needs.ts';
import { rootFolder } from './process-fixture.ts';

describe('every example in the documentation', function examples() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;
  const found = findExamples(rootFolder);

  before(async () => {
    folder = await installedFolder();
  });
  afterEach(() => folder.stop());

  it('is found', () => {
    assert.ok(found.some(({ name }) => name === 'README.md hello'));
  });

  it('runs in its own network namespace, where the machine supports it', async function alone() {
    if (!hasNamespaces()) skipBecause(this, 'a network namespace needs Linux and root');
    await folder.isolate();
    assert.notEqual((await folder.type('readlink /proc/self/ns/net')).trim(), readlinkSync('/proc/self/ns/net'));
  });

  for (const example of found) {
    it(`runs and prints the documented output: ${example.name}`, () => runExample(example, folder));
  }
});
