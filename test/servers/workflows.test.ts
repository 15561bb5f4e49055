import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse } from 'yaml';
import { skipWithout } from './needs.ts';

const folder = '.github/workflows';

describe('the workflows for GitHub Actions', () => {
  it('pass actionlint', function lint() {
    const actionlint = process.env['ACTIONLINT'] ?? 'actionlint';
    skipWithout(this, [actionlint, '-version']);
    const files = readdirSync(folder).map((name) => join(folder, name));
    const { status, stdout, stderr } = spawnSync(actionlint, files, { encoding: 'utf8' });
    assert.equal(status, 0, stdout + stderr);
  });

  it('release only a tag that matches the version, the changelog and the repository', function tag() {
    skipWithout(this, ['bash', '--version']);
    const { jobs } = parse(readFileSync(join(folder, 'release.yml'), 'utf8')) as {
      jobs: { tag: { steps: readonly { run?: string }[] } };
    };
    const script = jobs.tag.steps.at(-1)?.run ?? '';
    const cwd = mkdtempSync(join(tmpdir(), 'scalebus-tag-'));
    const own = { url: 'git+https://example.org/a/b.git' };
    const check = (name: string, heading: string, repository?: object): string => {
      writeFileSync(join(cwd, 'package.json'), JSON.stringify({ version: '1.2.3', repository }));
      writeFileSync(join(cwd, 'CHANGELOG.md'), `${heading}\n`);
      const given = { GITHUB_REF_NAME: name, GITHUB_SERVER_URL: 'https://example.org', GITHUB_REPOSITORY: 'a/b' };
      const env = { ...process.env, ...given };
      const { status, stdout } = spawnSync('bash', ['-e', '-c', script], { cwd, env, encoding: 'utf8' });
      return `${status} ${stdout}`;
    };
    try {
      assert.equal(check('v1.2.3', '## 1.2.3', own), '0 ');
      assert.match(check('v1.2.4', '## 1.2.3', own), /^1 .*must be v1\.2\.3/);
      assert.match(check('v1.2.3', '## 1.2.30', own), /^1 .*add a section/);
      assert.match(check('v1.2.3', '## 1.2.3'), /^1 .*repository\.url/);
    } finally {
      rmSync(cwd, { recursive: true });
    }
  });
});
