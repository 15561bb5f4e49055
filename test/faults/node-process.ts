import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { builtEntryUrl } from '../integration/built-package.js';
import { Ipc, type IpcMessage } from '../integration/ipc.js';
import { typescriptFlags } from '../integration/process-fixture.js';
import type { Machine } from './machines.js';
import type { NodeOrder } from './node-program.js';
import type { WorkloadName } from './workloads.js';

const program = fileURLToPath(new URL('node-program.ts', import.meta.url));
const processMs = 60_000;
const logCharactersMax = 200_000;

/** The node of one machine, over all its restarts. */
export class NodeProcess {
  readonly machine: Machine;
  /** The end of what the node has logged. */
  log = '';
  /** Set if the process has ended although nobody has told it to. */
  crash: string | undefined;
  readonly #all: readonly Machine[];
  readonly #onConsumed: (name: WorkloadName, id: number) => void;
  #running: { readonly child: ChildProcess; readonly ipc: Ipc } | undefined;
  #isFirstStart = true;

  constructor(machine: Machine, all: readonly Machine[], onConsumed: (name: WorkloadName, id: number) => void) {
    this.machine = machine;
    this.#all = all;
    this.#onConsumed = onConsumed;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** Resolves when the process takes questions. Its node may still be starting. */
  async start(): Promise<void> {
    const words = [process.execPath, ...typescriptFlags, program, JSON.stringify(this.#order())];
    const child = spawn('nsenter', [...this.machine.entry, ...words], { stdio: ['ignore', 'pipe', 'pipe', 'ipc'] });
    this.#isFirstStart = false;
    for (const output of [child.stdout, child.stderr]) output?.on('data', (text: Buffer) => this.note(String(text)));
    const ipc = new Ipc({
      send: (message) => child.send(message, (error) => error && ipc.end(error)),
      listen: (take) => child.on('message', (message: IpcMessage) => take(message)),
    });
    ipc.serve('consumed', ({ name, id }: { name: WorkloadName; id: number }) => this.#onConsumed(name, id));
    ipc.serve('listening', () => undefined);
    child.once('exit', (code, signal) => {
      if (!child.killed) this.crash = `${this.machine.name} has ended by itself with ${code ?? signal}`;
      this.#running = undefined;
      ipc.end(new Error('the process has ended'));
    });
    await once(child, 'message', { signal: AbortSignal.timeout(processMs) });
    this.#running = { child, ipc };
  }

  ask<Answer>(what: 'write' | 'read', body: unknown): Promise<Answer> {
    return this.#running?.ipc.ask(what, body) ?? Promise.reject(new Error('the process does not run'));
  }

  /** Sends a signal that does not end the process. */
  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    // `child.kill` would mark the child as killed, and so hide a later crash.
    const pid = this.#running?.child.pid;
    if (pid !== undefined) process.kill(pid, signal);
  }

  async end(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const child = this.#running?.child;
    if (child === undefined) return;
    child.kill(signal);
    await once(child, 'exit', { signal: AbortSignal.timeout(processMs) });
  }

  note(text: string): void {
    this.log = (this.log + text).slice(-logCharactersMax);
  }

  #order(): NodeOrder {
    const { name, host, data } = this.machine;
    const addresses = this.#all.map((one) => `${one.host}:7700`);
    return {
      entryUrl: builtEntryUrl(),
      names: this.#all.map((one) => one.name),
      isFirstStart: this.#isFirstStart,
      options: { name, host, data, insecure: true, seeds: addresses, registry: { voters: addresses } },
    };
  }
}
