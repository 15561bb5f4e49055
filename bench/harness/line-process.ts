/** Programs in other languages, which the bench drives by lines of text. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { basename } from 'node:path';
import { createInterface } from 'node:readline';

const lineTimeoutMs = 90_000;

/** A running program that talks in lines. It MUST exit when its input closes, so that it ends with this process. */
export class LineProcess {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #closed: Promise<unknown>;
  #errors = '';

  constructor(program: string, args: readonly string[]) {
    const child = spawn(program, args);
    const note = (text: unknown): void => {
      this.#errors = `${this.#errors}${String(text)}`.slice(-8000);
    };
    child.on('error', note);
    child.stdin.on('error', note);
    child.stderr.on('data', note);
    // A program that is in the middle of a command does not read its input.
    const kill = (): void => void child.kill('SIGKILL');
    process.once('exit', kill);
    child.once('close', () => process.off('exit', kill));
    this.#child = child;
    this.#lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    this.#closed = new Promise((resolve) => {
      child.once('close', resolve);
    });
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  writeLine(line: string): void {
    this.#child.stdin.write(`${line}\n`);
  }

  /** Rejects if the program ends or stays silent. */
  async readLine(): Promise<string> {
    const deadline = setTimeout(() => this.#child.kill('SIGKILL'), lineTimeoutMs);
    const line = await this.#lines.next();
    clearTimeout(deadline);
    if (line.done === true) throw new Error(`${basename(this.#child.spawnfile)} did not answer: ${this.#errors}`);
    return line.value;
  }

  async stop(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#closed;
  }
}
