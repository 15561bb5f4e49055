import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { findCommit } from '../../scripts/package/find-commit.ts';

const script = 'scripts/package/find-commit.ts';

describe('the commit of a build', function commits() {
  this.timeout(60_000);
  let folder: string;
  let head: string;
  const env = { PATH: process.env['PATH'] };
  const git = (...words: string[]): string => execFileSync('git', words, { cwd: folder, encoding: 'utf8' });

  before(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-commit-'));
    for (const file of [script, '.gitattributes']) cpSync(file, join(folder, file));
    git('init', '--quiet');
    git('add', '--all');
    git('-c', 'user.name=test', '-c', 'user.email=test@localhost', 'commit', '--quiet', '--message', 'test');
    head = git('rev-parse', 'HEAD').slice(0, 8);
  });
  after(() => rmSync(folder, { recursive: true }));

  it('is the HEAD of a checkout', () => assert.equal(findCommit(folder, env), head));

  it('is not the HEAD of a repository in a parent directory', () => {
    assert.equal(findCommit(join(folder, 'scripts'), env), undefined);
  });

  it('can be set by an environment variable for a copy without .git', () => {
    assert.equal(findCommit(join(folder, 'scripts'), { SCALEBUS_BUILD_COMMIT: '0123456789abcdef' }), '01234567');
  });

  it('is recorded in a git archive', async () => {
    const unpacked = join(folder, 'unpacked');
    mkdirSync(unpacked);
    git('archive', '--output', 'unpacked/source.tar', 'HEAD');
    execFileSync('tar', ['-xf', 'source.tar'], { cwd: unpacked });
    const archived: { readonly findCommit: typeof findCommit } = await import(
      pathToFileURL(join(unpacked, script)).href
    );
    assert.equal(archived.findCommit(unpacked, env), head);
  });
});
