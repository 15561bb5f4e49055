/** On two cores, the cost of a message depends on how often one side wakes the other. That changes from second to second. */
import { spawnSync } from 'node:child_process';

/** Keeps this process on the last core that it may use. Returns false without the program `taskset` of Linux. */
export function useOneCore(): boolean {
  const pid = String(process.pid);
  const allowed = spawnSync('taskset', ['-cp', pid], { encoding: 'utf8' });
  const core = allowed.status === 0 ? /\d+$/.exec(allowed.stdout.trim())?.[0] : undefined;
  return core !== undefined && spawnSync('taskset', ['-acp', core, pid]).status === 0;
}
