import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { sendSignal } from '../../bench/harness/signals.ts';
import { skipBecause } from '../servers/needs.ts';

describe('a signal to a server', () => {
  it('has stopped all threads when SIGSTOP returns', async function allThreads() {
    if (!existsSync('/proc/self/task')) skipBecause(this, 'only Linux shows the states of threads');
    const child = spawn(process.execPath, ['--v8-pool-size=64', '-e', 'console.log(); process.stdin.resume()']);
    const { pid = 0 } = child;
    try {
      await once(child.stdout, 'data');
      const threads = readdirSync(`/proc/${pid}/task`).toReversed();
      for (let round = 0; round < 20; round += 1) {
        sendSignal(pid, 'SIGSTOP');
        for (const id of threads) assert.match(readFileSync(`/proc/${pid}/task/${id}/status`, 'utf8'), /State:\tT/);
        sendSignal(pid, 'SIGCONT');
      }
    } finally {
      child.kill('SIGKILL');
      await once(child, 'exit');
    }
  });

  it('does nothing to a process that has ended', async () => {
    const child = spawn(process.execPath, ['--version']);
    await once(child, 'exit');
    assert.ok(child.pid !== undefined);
    assert.equal(sendSignal(child.pid, 'SIGSTOP'), false);
  });
});
