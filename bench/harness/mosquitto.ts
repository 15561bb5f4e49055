/** A real mosquitto on this machine, for benches and tests. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { until } from './clock.ts';

/** Starts it with more lines of configuration, and resolves when it listens. The caller kills it. */
export async function startMosquitto(
  folder: string,
  port: number,
  lines: readonly string[] = [],
): Promise<ChildProcess> {
  const file = join(folder, `${port}.conf`);
  const own = [
    `listener ${port} 127.0.0.1`,
    'allow_anonymous true',
    'max_queued_messages 10000000',
    'set_tcp_nodelay true',
  ];
  writeFileSync(file, `${[...own, ...lines].join('\n')}\n`);
  const child = spawn('mosquitto', ['-c', file], { stdio: 'ignore' });
  await once(child, 'spawn');
  await untilListening(port);
  return child;
}

/** Resolves when a port of this machine accepts connections. */
export function untilListening(port: number): Promise<void> {
  return until(
    `port ${port}`,
    () => {
      const socket = connect(port, '127.0.0.1');
      return once(socket, 'connect')
        .then(
          () => true,
          () => false,
        )
        .finally(() => socket.destroy());
    },
    90_000,
  );
}
