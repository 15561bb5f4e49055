/** One process of a system, which the bench stops and starts again with the same data. */
import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { answers, spawnServer } from '../../harness/broker.ts';
import { until } from '../../harness/clock.ts';

/** How to run it. */
export interface ServerCommand {
  readonly program: string;
  readonly args: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  /** Its port for MQTT. */
  readonly port: number;
}

const patienceMs = 180_000;
const pollMs = 100;

export class Server {
  /** A connection from before this time has ended because the bench stopped the server. */
  healthySinceMs: number = Infinity;
  readonly #command: ServerCommand;
  readonly #logFile: string;
  #child: ChildProcess | undefined;

  constructor(command: ServerCommand, logFile: string) {
    this.#command = command;
    this.#logFile = logFile;
  }

  /** While it runs. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** Resolves when it listens. */
  async start(): Promise<void> {
    const { program, args, env, port } = this.#command;
    const log = openSync(this.#logFile, 'a');
    this.#child = spawnServer(program, args, log, env).once('exit', () => (this.#child = undefined));
    closeSync(log);
    this.healthySinceMs = performance.now();
    await until(`${program} to listen`, () => this.pid === undefined || answers(port), patienceMs, pollMs);
    this.checkAlive();
  }

  /** Resolves when it has ended. */
  async stop(signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    this.healthySinceMs = Infinity;
    this.#child?.kill(signal);
    await until(`a server to end after ${signal}`, () => this.pid === undefined, patienceMs);
  }

  /** Throws with the end of its log if it has ended by itself. */
  checkAlive(): void {
    if (this.pid !== undefined || this.healthySinceMs === Infinity) return;
    throw new Error(`a server has ended by itself:\n${readFileSync(this.#logFile, 'utf8').slice(-2000)}`);
  }

  /** The resident set, which is cheap to read often. A process that is ending has none. */
  readMemoryMiB(): number {
    const status = this.pid === undefined ? '' : readFileSync(`/proc/${this.pid}/status`, 'utf8');
    return Number(/^VmRSS:\s+(\d+)/m.exec(status)?.[1] ?? 0) / 1024;
  }
}
