/** The README's first example, word for word as a person types it, in an empty folder outside the checkout. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { findAllBlocks, findOutputs } from '../docs/snippets.js';
import { drawLabel, rootFolder } from '../integration/process-fixture.js';
import { lineToPattern, withLabel, withPatientJoin } from '../docs/run-snippets.js';
import { installTimeoutMs, packInto, UserFolder } from './user-folder.js';

const readme = readFileSync(join(rootFolder, 'README.md'), 'utf8');

describe('the first example of the README, in an empty folder', function example() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;

  beforeEach(() => {
    folder = new UserFolder();
  });
  afterEach(async () => {
    await folder.stop();
    folder.remove();
  });

  it('works from a tarball', async () => {
    const install = typedLines('npm install').replace(/"git[^"]*"/, await packInto(folder));
    await folder.type(`mkdir hello && cd hello && ${install.replace('./', '../')}`);
    await followExample();
  });

  it('works from the URL of a git repository', async function fromGit() {
    // It installs all tools of the build once more: half a minute of processor time.
    if (process.env['CI'] !== 'true') this.skip();
    copyCheckout(join(folder.path, 'scalebus'));
    await folder.type(`${typedLines('mkdir')} && ${typedLines('npm install')}`);
    await followExample();
  });

  /** Saves both files under the names that the text gives, and types what it says in two terminals. */
  async function followExample(): Promise<void> {
    const label = drawLabel();
    const [server, client] = ['server.mts', 'client.mts'].map((name, index) => {
      const block = findAllBlocks('README.md').find(({ info }) => info === `ts run=hello/${index + 1}`);
      assert.ok(block !== undefined && readme.includes(`\`${name}\``), name);
      folder.write(`hello/${name}`, withLabel(withPatientJoin(block.text, index), label));
      return typedLines(`npx tsx ${name}`);
    });
    const first = folder.start(`cd hello && ${server ?? ''}`);
    await first.until(/\n/, 0, 60_000);
    const second = folder.start(`cd hello && ${client ?? ''}`);
    assert.equal(await second.exit(60_000), 0, second.errors);
    for (const { group, code } of findOutputs(join(rootFolder, 'README.md'))) {
      const program = group === 'hello/1' ? first : second;
      for (const line of code.split('\n')) await program.until(lineToPattern(line));
    }
    assert.equal(first.errors + second.errors, '');
  }
});

/** The one command of the README that begins so, without its comment. */
function typedLines(start: string): string {
  const lines = [...readme.matchAll(/^```sh\n([^]*?)^```/gm)].flatMap(([, text = '']) => text.split('\n'));
  const inline = [...readme.matchAll(/`([^`\n]+)`/g)].map(([, text = '']) => text);
  const found = [...lines, ...inline].find((line) => line.startsWith(start));
  assert.ok(found !== undefined, `the README has no command ${start}`);
  return found.replace(/ +#.*/, '');
}

/** A repository with one commit: the files of this checkout as they are now. */
function copyCheckout(target: string): void {
  const git = (cwd: string, ...args: string[]): string => execFileSync('git', args, { cwd, encoding: 'utf8' });
  const files = git(rootFolder, 'ls-files', '--cached', '--others', '--exclude-standard').trim().split('\n');
  for (const file of files) cpSync(join(rootFolder, file), join(target, file));
  git(target, 'init', '--quiet');
  // npm clones three times, and git would compress all files for each clone.
  git(target, 'config', 'core.compression', '0');
  git(target, 'config', 'pack.window', '0');
  git(target, 'add', '--all');
  git(target, '-c', 'user.name=test', '-c', 'user.email=test@localhost', 'commit', '--quiet', '--message', 'test');
}
