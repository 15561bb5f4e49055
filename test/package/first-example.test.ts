/** The README, word for word as a person types it, in an empty folder outside the checkout. Only its ports are others. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { withLabel, withPatientJoin } from '../docs/run-snippets.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { drawLabel, rootFolder } from '../integration/process-fixture.ts';
import { OwnPorts } from '../integration/project/own-ports.ts';
import { installTimeoutMs, packInto, UserFolder } from './user-folder.ts';

const block = (name: string): string => readNamedBlock('README.md', name);
const label = drawLabel();
const waitMs = 120_000;

describe('the first steps of the README, in an empty directory', function example() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;

  beforeEach(() => {
    folder = new UserFolder();
  });
  afterEach(async () => {
    await folder.stop();
    folder.remove();
  });

  it('work from a tarball', async () => {
    await follow(block('install').replace(/"git[^"]*"/, `.${await packInto(folder)}`));
  });

  it('work from the URL of a git repository, and the package records its commit', async function fromGit() {
    // It installs all tools of the build once more.
    if (process.env['CI'] !== 'true') this.skip();
    const commit = copyCheckout(join(folder.path, 'scalebus'));
    await follow(block('install'));
    assert.equal(await folder.readCommit('app'), commit.slice(0, 8));
  });

  /** Installs, waits for the alarm and the data of its chart, and runs the two programs beside the platform. */
  async function follow(install: string): Promise<void> {
    await folder.type(`set -e\n${install}`);
    for (const [at, name] of ['server.mts', 'client.mts'].entries()) {
      folder.write(`app/${name}`, withLabel(withPatientJoin(block(name), at), label));
    }
    const [init, start] = block('platform').split('\n');
    await folder.type(`cd app && ${init}`);
    const ports = await OwnPorts.draw([7700, 7780, 1883]);
    ports.inFile(join(folder.path, 'app/node.yaml'));
    const dev = folder.start(`cd app && ${start}`);
    await dev.until(/alarm too-hot sim-1 raised/, 0, waitMs);
    const password = readFileSync(join(folder.path, 'app/secrets/admin-password'), 'utf8').trim();
    const question = 'readings/rows?device=boiler/sim-1&property=temperature&from=5m&every=1s';
    const chart = await fetch(ports.inText(`http://127.0.0.1:7780/api/${question}`), {
      headers: { authorization: `Basic ${btoa(`admin:${password}`)}` },
    });
    assert.match(await chart.text(), /"mean":\d/);

    await folder.isolate();
    // npm's warnings about the settings of this machine are not output of the programs.
    const server = folder.start('cd app && exec node server.mts');
    await server.until(/serving/, 0, waitMs);
    const client = folder.start('cd app && exec node client.mts');
    assert.equal(await client.exit(waitMs), 0, client.errors);
    assert.equal(client.out, `${block('client.out')}\n`);
    assert.equal(server.errors + client.errors, '');
  }
});

/** A repository with one commit: the files of this checkout as they are now. Returns the commit. */
function copyCheckout(target: string): string {
  const git = (cwd: string, ...args: string[]): string => execFileSync('git', args, { cwd, encoding: 'utf8' });
  const files = git(rootFolder, 'ls-files', '--cached', '--others', '--exclude-standard').trim().split('\n');
  for (const file of files) cpSync(join(rootFolder, file), join(target, file));
  git(target, 'init', '--quiet');
  // npm clones three times, and git would compress all files for each clone.
  git(target, 'config', 'core.compression', '0');
  git(target, 'config', 'pack.window', '0');
  git(target, 'add', '--all');
  git(target, '-c', 'user.name=test', '-c', 'user.email=test@localhost', 'commit', '--quiet', '--message', 'test');
  return git(target, 'rev-parse', 'HEAD');
}
