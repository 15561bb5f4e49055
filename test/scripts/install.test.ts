import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { chmodSync, symlinkSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { UserFolder } from '../package/user-folder.ts';

describe('the step before npm start and npm test', () => {
  let folder: UserFolder;
  const writeLock = (name: string, packages: object): void => folder.write(name, JSON.stringify({ packages }));
  const install = (version: string): void => {
    writeLock('node_modules/.package-lock.json', { 'node_modules/a': { version } });
    folder.write('node_modules/a/index.js', '');
  };
  /** The stand-in for npm fails, so the exit code says whether it was called. */
  const callsNpm = (): boolean => {
    const env = { ...process.env, PATH: `${folder.path}${delimiter}${process.env['PATH']}` };
    const { status, stderr } = spawnSync(process.execPath, [resolve('scripts/install.js')], {
      cwd: folder.path,
      env,
      encoding: 'utf8',
    });
    assert.equal(status, stderr.includes('called with ci') ? 7 : 0, stderr);
    return status === 7;
  };

  beforeEach(() => {
    folder = new UserFolder();
    folder.write('npm', '#!/bin/sh\necho "called with $1"\nexit 7\n');
    folder.write('npm.cmd', '@echo called with %1\r\n@exit /b 7\r\n');
    chmodSync(join(folder.path, 'npm'), 0o755);
    const other = { version: '1.0.0', optional: true };
    writeLock('package-lock.json', { '': {}, 'node_modules/a': { version: '2.0.0' }, 'node_modules/other': other });
  });
  afterEach(() => folder.remove());

  it('installs until node_modules has the versions of the lock file', () => {
    assert.equal(callsNpm(), true);
    install('1.0.0');
    assert.equal(callsNpm(), true);
    install('2.0.0');
    assert.equal(callsNpm(), false);
  });

  it('leaves a linked node_modules alone @slow', () => {
    folder.write('shared/file', '');
    symlinkSync('shared', join(folder.path, 'node_modules'));
    assert.equal(callsNpm(), false);
  });
});
