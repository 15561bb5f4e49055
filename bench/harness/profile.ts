/** CPU profiles of the measured processes, for `--profile`: each covers the measured span alone, not the start and the warm-up. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { join } from 'node:path';
import process from 'node:process';

/** Environment of a measured process: the folder that its profiles go to. Absent, nothing is profiled. */
export const profileDirVariable = 'SCALEBUS_BENCH_PROFILE';
/** Environment of a measured process: what it is called in errors and in the names of profiles. */
export const processNameVariable = 'SCALEBUS_BENCH_PROCESS';

/** Short enough to show functions that take a microsecond in a run of one second. */
const intervalUs = 200;

/** Profiles one span after the other. */
export class Profiler {
  readonly #dir: string;
  readonly #name: string;
  #session: Session | undefined;

  constructor(dir: string, name: string) {
    this.#dir = dir;
    this.#name = name;
  }

  /** Returns the profiler of this process, if the parent asked for profiles. */
  static fromEnvironment(): Profiler | undefined {
    const dir = process.env[profileDirVariable];
    return dir === undefined ? undefined : new Profiler(dir, process.env[processNameVariable] ?? 'process');
  }

  /** Begins a span. */
  async begin(): Promise<void> {
    const session = new Session();
    session.connect();
    await session.post('Profiler.enable');
    await session.post('Profiler.setSamplingInterval', { interval: intervalUs });
    await session.post('Profiler.start');
    this.#session = session;
  }

  /** Ends the span and writes `name-pid-time.cpuprofile`, which Chrome's and VS Code's tools open. */
  async end(): Promise<void> {
    const session = this.#session;
    if (session === undefined) return;
    this.#session = undefined;
    const { profile } = await session.post('Profiler.stop');
    session.disconnect();
    mkdirSync(this.#dir, { recursive: true });
    const name = `${this.#name.replaceAll(/\W+/g, '-')}-${process.pid.toString()}-${Date.now().toString()}.cpuprofile`;
    writeFileSync(join(this.#dir, name), JSON.stringify(profile));
  }
}
