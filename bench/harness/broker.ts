/** The process that runs a broker. It stops the broker at the end of the run, even if the parent crashes. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { connect } from 'node:net';
import type { Actor, Roles } from './agent.ts';
import { until } from './clock.ts';
import { loadContender } from './load.ts';
import { readProcess } from './meter.ts';

/** What to run. */
export interface BrokerOptions {
  readonly program: string;
  readonly args: readonly string[];
  readonly port: number;
  /** Adapter whose own broker runs in this process, in place of a program. */
  readonly module: string | undefined;
}

/** Cost of the program so far. */
export interface BrokerCost {
  readonly cpuUs: number;
  readonly rssPeakBytes: number;
}

/** Says whether a program is installed. Debian puts servers where a user's path may not look. */
export function hasProgram(program: string): boolean {
  return !('code' in (spawnSync(toPath(program), ['--version'], { env: serverEnv(), stdio: 'ignore' }).error ?? {}));
}

/** What a server says of its own version, in one line; empty when it is not installed. */
export function programVersion(program: string): string {
  const { stdout, stderr } = spawnSync(toPath(program), ['--version'], { env: serverEnv(), encoding: 'utf8' });
  // mosquitto has no version flag. It prints its usage text, which contains the version.
  const said = `${stdout}${stderr}`.split('\n');
  return said.find((line) => /\d+\.\d+/.test(line))?.trim() ?? '';
}

/** `program` starts a server and waits for its port; `own` asks the adapter. */
export const roles: Roles = {
  program: async ({ program, args, port }: BrokerOptions): Promise<Actor> => {
    const child = spawnServer(program, args);
    let failure: Error | undefined;
    child.once('error', (cause) => (failure = cause));
    child.once('exit', (code) => (failure ??= new Error(`${program} ended: ${String(code)}`)));
    await until(`${program} to listen`, async () => {
      if (failure !== undefined) throw failure;
      return answers(port);
    });
    const pid = child.pid ?? 0;
    return {
      info: pid,
      verbs: { cost: (): BrokerCost => readProcess(pid) },
      // Waits for the end: a child whose parent left first stays in the process table.
      stop: async () => {
        const ended = new Promise((resolve) => {
          child.once('exit', resolve);
        });
        if (child.exitCode === null && child.kill('SIGKILL')) await ended;
      },
    };
  },

  own: async ({ module, port }: BrokerOptions): Promise<Actor> => {
    const contender = await loadContender(module ?? '');
    if (contender.broker === undefined) throw new Error(`${module ?? ''} has no broker`);
    const { stop } = await contender.broker(port);
    const cost = (): BrokerCost => {
      const { user, system } = process.cpuUsage();
      return { cpuUs: user + system, rssPeakBytes: process.resourceUsage().maxRSS * 1024 };
    };
    return { verbs: { cost }, stop };
  },
};

/** Starts a server that ends with this process. `output` is an open file for its log, and `env` has further variables. */
export function spawnServer(
  program: string,
  args: readonly string[],
  output: number | 'ignore' = 'ignore',
  env?: NodeJS.ProcessEnv,
): ChildProcess {
  const child = spawn(toPath(program), args, { env: { ...serverEnv(), ...env }, stdio: ['ignore', output, output] });
  guard(child);
  return child;
}

/**
 * Stops a server when this process ends, even after SIGKILL. A shell reads from a pipe that only this process holds.
 * The pipe closes with the process.
 */
function guard(server: ChildProcess): void {
  const { pid } = server;
  if (pid === undefined) return;
  const script = `trap '' INT TERM HUP; read -r _; kill -9 ${pid.toString()}`;
  const watcher = spawn('sh', ['-c', script], { stdio: ['pipe', 'ignore', 'ignore'] });
  // Its number may be given to another process.
  server.once('exit', () => watcher.kill('SIGKILL'));
}

/** The nats-server of a distribution is often years old. */
function toPath(program: string): string {
  return (program === 'nats-server' ? process.env['NATS_SERVER'] : undefined) ?? program;
}

function serverEnv(): NodeJS.ProcessEnv {
  return { ...process.env, PATH: `${process.env['PATH'] ?? ''}:/usr/sbin:/usr/local/sbin` };
}

/** Says whether a port of this machine accepts a connection. */
export function answers(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: '127.0.0.1' }, () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });
}
