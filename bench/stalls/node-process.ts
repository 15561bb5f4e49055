import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { extname, join } from 'node:path';
import type { SitePlan } from './site.ts';

/** A process with a heap of 256 MB, which runs one node at a time. It ends with this process. */
export class NodeProcess {
  readonly #child: ChildProcess;
  readonly #ended = new AbortController();

  /** It looks at its CPU time every `lookMs`. */
  constructor(lookMs: number) {
    // `npm run bench` runs compiled files.
    const program = join(import.meta.dirname, `node${extname(import.meta.filename)}`);
    this.#child = fork(program, [String(lookMs)], { execArgv: [...process.execArgv, '--max-old-space-size=256'] });
    this.#child.on('exit', () => this.#ended.abort(new Error('the process of a node has ended')));
  }

  /** A plan starts a node. Rejects if the process has ended. */
  async ask(order: string | SitePlan): Promise<unknown> {
    const { signal } = this.#ended;
    signal.throwIfAborted();
    this.#child.send(order);
    return (await once(this.#child, 'message', { signal }))[0];
  }

  /** The process stands still during `run`, so it finds all that was sent in one turn. */
  async freezeDuring(run: () => Promise<unknown>): Promise<void> {
    this.#child.kill('SIGSTOP');
    try {
      await run();
    } finally {
      this.#child.kill('SIGCONT');
    }
  }

  async kill(): Promise<void> {
    if (this.#ended.signal.aborted) return;
    this.#child.kill('SIGKILL');
    await once(this.#child, 'exit');
  }
}
