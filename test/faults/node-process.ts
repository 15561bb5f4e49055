import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { builtCommand } from '../integration/built-package.ts';
import { Ipc, type IpcMessage } from '../integration/ipc.ts';
import type { Machine } from './machines.ts';
import type { Arrival, NodeOrder } from './node-program.ts';

const processMs = 60_000;
/** Tests have flags that save processor time, and the bench has none. */
const engineFlags = process.execArgv.filter((flag) => /^--(?!conditions)/.test(flag));

/** What a node is given for all its starts. */
export interface NodeSetup {
  /** The compiled node-program.ts. */
  readonly program: string;
  readonly order: Omit<NodeOrder, 'isFirstStart'>;
  readonly logFile: string;
  /** It runs only while the fault wants it. */
  readonly isSpare: boolean;
  readonly onArrival: (arrival: Arrival) => void;
}

/** The node of one machine, over all its restarts. */
export class NodeProcess {
  readonly machine: Machine;
  /** Set if the process has ended although nobody has told it to. */
  crash: string | undefined;
  readonly #setup: NodeSetup;
  #child: ChildProcess | undefined;
  /** Set while the process takes questions. */
  #ipc: Ipc | undefined;
  #isFirstStart = true;

  constructor(machine: Machine, setup: NodeSetup) {
    this.machine = machine;
    this.#setup = setup;
  }

  get isRunning(): boolean {
    return this.#ipc !== undefined;
  }

  /** Nobody expects work from a spare node that does not run. */
  get isOffDuty(): boolean {
    return this.#setup.isSpare && !this.isRunning;
  }

  /** Resolves when the process takes questions. Its node may still be starting. */
  async start(): Promise<void> {
    const order: NodeOrder = { ...this.#setup.order, isFirstStart: this.#isFirstStart };
    const words = [process.execPath, ...engineFlags, this.#setup.program, JSON.stringify(order)];
    const child = spawn('nsenter', [...this.machine.entry, ...words], { stdio: ['ignore', 'pipe', 'pipe', 'ipc'] });
    this.#isFirstStart = false;
    for (const output of [child.stdout, child.stderr]) {
      output?.on('data', (text: Buffer) => appendFileSync(this.#setup.logFile, text));
    }
    const ipc = new Ipc({
      send: (message) => child.send(message, (error) => error && ipc.end(error)),
      listen: (take) => child.on('message', (message: IpcMessage) => take(message)),
    });
    ipc.serve('arrived', this.#setup.onArrival);
    ipc.serve('listening', () => undefined);
    child.once('exit', (code, signal) => {
      if (!child.killed) this.crash = `${this.machine.name} has ended by itself with ${code ?? signal}`;
      // A signal has no code. So this is a graceful shutdown that has failed.
      else if (code !== null && code !== 0) this.crash = `${this.machine.name} has ended its stop with ${code}`;
      this.#child = undefined;
      this.#ipc = undefined;
      ipc.end(new Error('the process has ended'));
    });
    this.#child = child;
    await once(child, 'message', { signal: AbortSignal.timeout(processMs) });
    this.#ipc = ipc;
  }

  ask<Answer>(what: 'write' | 'read' | 'sicken', body: unknown): Promise<Answer> {
    return this.#ipc?.ask(what, body) ?? Promise.reject(new Error('the process does not run'));
  }

  /** Runs the command `scalebus` on this machine, against its node. Like an operator, it retries if a busy node is late. */
  async command(...words: readonly string[]): Promise<void> {
    this.note(`scalebus ${words.join(' ')}`);
    const { entry, address } = this.machine;
    const line = [...entry, process.execPath, builtCommand(), ...words, '--node', address];
    const endMs = performance.now() + processMs;
    for (let isRepeated = false; ; isRepeated = true) {
      try {
        await promisify(execFile)('nsenter', line);
        return;
      } catch (error) {
        // A removal whose answer came too late has left nothing to remove.
        if (isRepeated && String(error).includes('[not-found]')) return;
        if (!/\[(?:unavailable|deadline-exceeded)\]/.test(String(error)) || performance.now() > endMs) throw error;
        this.note(String(error));
      }
    }
  }

  /** Sends a signal that does not end the process. */
  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    // `child.kill` would mark the child as killed, and so hide a later crash.
    const pid = this.#child?.pid;
    if (pid !== undefined) process.kill(pid, signal);
  }

  async end(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const child = this.#child;
    if (child === undefined) return;
    child.kill(signal);
    await once(child, 'exit', { signal: AbortSignal.timeout(processMs) });
  }

  /** Puts a line of the test between those of the node. */
  note(text: string): void {
    appendFileSync(this.#setup.logFile, `${new Date().toISOString()} ${text}\n`);
  }
}
