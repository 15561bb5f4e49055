import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { devChildVariable } from '../../../src/cli/project/dev-child.ts';

describe('a process that scalebus dev has started', () => {
  let child: ChildProcess;
  const start = (way: string, devPid: number): void => {
    child = fork(new URL('dev-child-program.ts', import.meta.url), [way], {
      execArgv: [],
      env: { ...process.env, [devChildVariable]: String(devPid) },
    });
  };
  afterEach(() => void child.kill('SIGKILL'));

  it('shuts down gracefully on Ctrl-C, even if dev closes the channel before the signal is handled', async () => {
    start('signalled', process.pid);
    await once(child, 'message');
    child.disconnect();
    assert.deepEqual(await once(child, 'exit'), [0, null]);
  });

  it('exits when dev is gone, even if its event loop is blocked', async () => {
    // Its parent is another process than the variable says, as after the end of dev.
    start('blocked', process.ppid);
    assert.deepEqual(await once(child, 'exit'), [null, 'SIGKILL']);
  });
});
