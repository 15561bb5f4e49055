/** The section `storms` of the page: all nodes are killed and restarted, beside RabbitMQ. */
import { spawnSync } from 'node:child_process';
import { type Outcome, readLines } from '../../harness/lines.ts';
import { compiledPath, rootDir } from '../../harness/paths.ts';
import type { BenchOptions } from '../../options.ts';

/** RabbitMQ does not pass the phase `kill`, which would cost it the later ones. On a slow machine it also needs more than the default limit. */
const flags = ['--systems', 'scalebus,rabbitmq', '--phases', 'blackout', '--limit', '180'];

/** The devices share the process of the storm, so it runs as compiled code. It keeps its lines itself. */
export function measureStorms({ smoke, json }: BenchOptions): Outcome {
  const startedAt = new Date().toISOString();
  const args = [
    compiledPath('bench/fleet/main.ts'),
    ...flags,
    ...(smoke ? ['--smoke'] : []),
    ...(json ? ['--json'] : []),
  ];
  const { status } = spawnSync(process.execPath, args, { cwd: rootDir, stdio: 'inherit' });
  const lines = readLines().filter(({ bench, at }) => bench === 'storms' && at >= startedAt);
  return { lines, isBroken: lines.length === 0, isFailed: status !== 0 };
}
