import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';

/** Command lines in bash. Each has its own process group, so that `stop` also ends its pipeline. */
export class ShellJobs {
  /** All that the lines have printed. */
  output = '';
  readonly env: Record<string, string> = {};
  readonly #cwd: string;
  readonly #running = new Set<ChildProcess>();

  constructor(cwd: string) {
    this.#cwd = cwd;
  }

  start(line: string): ChildProcess {
    const env = { ...process.env, no_proxy: '*', ...this.env };
    const child = spawn('bash', ['-c', line], {
      cwd: this.#cwd,
      env,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk: Buffer) => {
        this.output += chunk.toString();
      });
    }
    this.#running.add(child);
    return child.on('exit', () => void this.#running.delete(child));
  }

  async run(line: string): Promise<void> {
    const [code]: unknown[] = await once(this.start(line), 'close');
    assert.equal(code, 0, `${line}\n${this.output}`);
  }

  async stop(): Promise<void> {
    const ends = [...this.#running].map((child) => once(child, 'close'));
    for (const { pid } of this.#running) if (pid !== undefined) process.kill(-pid, 'SIGKILL');
    await Promise.all(ends);
  }
}
