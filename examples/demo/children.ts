import { type ChildProcess, fork } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { Report, View } from './process.ts';

/** Gets the notifications of the node processes. */
export interface ChildListener {
  /** Something for a person: a start, an end, or what a node printed on standard error. */
  onNote(note: string): void;
  onListening(urls: readonly string[]): void;
  onView(view: View): void;
}

/** The three node processes. */
export interface Children {
  /** Process ids of the running nodes, by name. */
  readonly processes: ReadonlyMap<string, number>;
  /** The addresses for devices. Empty until the gateway has started. */
  readonly urls: readonly string[];
  /** `undefined` until the observer has started. */
  readonly consoleUrl: string | undefined;
  stop(): Promise<void>;
}

/** The names of the three nodes. Each has a file of the same name in this folder. */
export const nodeNames = ['gateway', 'rules', 'observer'] as const;

/** Time before a process that ended starts again. */
const restartMs = 4000;
/** Time for a process to stop before it is killed. */
const stopTimeoutMs = 8000;

/** Starts the three processes. A process that dies starts again under its old name, so the others see a restart. */
export function startChildren(listener: ChildListener): Children {
  const running = new Map<string, ChildProcess>();
  const timers = new Set<NodeJS.Timeout>();
  let urls: readonly string[] = [];
  let consoleUrl: string | undefined;
  let stopping = false;
  const env = { ...process.env, DEMO_DATA: mkdtempSync(join(tmpdir(), 'scalebus-demo-')) };

  const start = (name: (typeof nodeNames)[number]): void => {
    const file = fileURLToPath(new URL(`${name}.ts`, import.meta.url));
    const args = { gateway: urls, rules: [], observer: consoleUrl === undefined ? [] : [new URL(consoleUrl).host] }[
      name
    ];
    // A child gets the flags of this process, and with them its loader of TypeScript.
    const child = fork(file, args, { env, stdio: ['ignore', 'inherit', 'pipe', 'ipc'] });
    // On the terminal these lines would destroy the live view.
    if (child.stderr !== null) createInterface(child.stderr).on('line', (line) => listener.onNote(line));
    running.set(name, child);
    child.on('message', (message) => onReport(message as Report, child));
    child.on('error', (error) => listener.onNote(`${name}: ${error.message}`));
    child.on('exit', (code, signal) => {
      running.delete(name);
      if (stopping) return;
      listener.onNote(`${name} ended (${signal ?? `exit code ${code}`}); it starts again under its name`);
      timers.add(setTimeout(() => start(name), restartMs));
    });
  };
  const onReport = (message: Report, child: ChildProcess): void => {
    if (message.kind === 'view') {
      listener.onView(message);
      return;
    }
    listener.onNote(`${message.name} is up (process ${child.pid ?? 0})`);
    consoleUrl = message.console ?? consoleUrl;
    if (message.console !== undefined) listener.onNote(`console at ${message.console}`);
    if (message.urls === undefined) return;
    urls = message.urls;
    listener.onListening(urls);
  };

  for (const name of nodeNames) start(name);
  return {
    get processes() {
      return new Map([...running].map(([name, child]) => [name, child.pid ?? 0]));
    },
    get urls() {
      return urls;
    },
    get consoleUrl() {
      return consoleUrl;
    },
    stop: async () => {
      stopping = true;
      for (const timer of timers) clearTimeout(timer);
      await Promise.all([...running.values()].map(stopChild));
      rmSync(env.DEMO_DATA, { recursive: true, force: true });
    },
  };
}

function stopChild(child: ChildProcess): Promise<void> {
  return new Promise((resolve) => {
    const force = setTimeout(() => child.kill('SIGKILL'), stopTimeoutMs);
    child.once('exit', () => {
      clearTimeout(force);
      resolve();
    });
    child.kill('SIGTERM');
  });
}
