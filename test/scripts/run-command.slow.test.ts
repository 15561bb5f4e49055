import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runCommand, sumTimes, withTimes } from '../../scripts/gates/run-command.ts';

describe('the CPU time of a gate', () => {
  it('is the sum of the shell and its children', () => {
    assert.equal(sumTimes('0m0.250000s 0m0.000000s\n2m1.500000s 0m3.000000s\n'), 124.75);
  });

  it('is also written when the command fails, and the exit code is preserved', async () => {
    const folder = mkdtempSync(join(tmpdir(), "scalebus-gate's-"));
    try {
      const [logPath, timesPath] = [join(folder, 'log'), join(folder, 'times')];
      const busy = 'while (process.cpuUsage().user < 200000); process.exit(3)';
      const line = withTimes(timesPath, `node -e '${busy}'`);
      assert.equal(await runCommand(line, { limitSeconds: 50, logPath }), 3);
      assert.ok(sumTimes(readFileSync(timesPath, 'utf8')) >= 0.15);
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
});
