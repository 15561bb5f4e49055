/** The Go client of NATS, which is faster than its client for Node.js. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { LineProcess } from './line-process.ts';
import { buildDir, rootDir } from './paths.ts';

const program = join(buildDir, 'nats-client');
let obstacle: string | undefined;

/** Compiles bench/peers/go, once for each run. Says why that is not possible here, or returns an empty text. */
export function buildNatsClient(): string {
  obstacle ??= build();
  return obstacle;
}

/** Starts the compiled client in one of its roles. */
export function startNatsClient(role: 'echo' | 'calls' | 'stream', ports: readonly (number | string)[]): LineProcess {
  return new LineProcess(program, [role, ports.map((port) => `nats://127.0.0.1:${port}`).join()]);
}

function build(): string {
  const options = { cwd: join(rootDir, 'bench/peers/go'), encoding: 'utf8', timeout: 300_000 } as const;
  const { error, status, stderr } = spawnSync('go', ['build', '-buildvcs=false', '-o', program], options);
  if (error !== undefined) return `Go does not run (https://go.dev/dl): ${error.message}`;
  return status === 0 ? '' : `Go did not build the client of NATS: ${stderr.trim().split('\n').at(-1) ?? ''}`;
}
