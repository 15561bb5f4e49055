import { setTimeout as pause } from 'node:timers/promises';
import { errorText } from '../../src/base/errors.ts';
import { within } from '../../src/base/time/waiting.ts';
import { NodeClock } from '../../src/io/nodejs/node-clock.ts';
import { type Held, History, type Outcome } from './history.ts';
import type { NodeProcess } from './node-process.ts';
import { longestWaitMs, recoveryMs, slowdown, type Write } from './waits.ts';
import type { WorkloadKind } from './workloads.ts';

/** For each writer of a node, `insists` says whether it does. The writes in a row are enough to reach every stream, key and lock. */
const paces = {
  light: { pauseMs: 100, insists: [true, false], writesInARow: 16 },
  heavy: { pauseMs: 250, insists: [true], writesInARow: 6 },
  background: { pauseMs: 500, insists: [true], writesInARow: 1 },
};
const readMs = 45_000;
const clock = new NodeClock();

/** It goes from key to key. */
interface Writer {
  readonly node: NodeProcess;
  readonly writes: Write[];
  /** It stays with a key until it has a success there, and so measures the wait. Others go on, and reach the keys that still work. */
  readonly insists: boolean;
  lane: number;
  /** Confirmed writes in a row. */
  streak: number;
  lastError: string;
}

/** The paced writers of one workload on all nodes. */
export class Traffic {
  readonly name: string;
  readonly kind: WorkloadKind;
  readonly history: History;
  /** A line for each write, to trace a failure. */
  readonly journal: string[] = [];
  readonly #pace: (typeof paces)[keyof typeof paces];
  #writers: readonly Writer[] = [];
  #loops: readonly Promise<void>[] = [];
  #isWriting = false;

  constructor(name: string, kind: WorkloadKind) {
    this.name = name;
    this.kind = kind;
    this.#pace = kind.isBackground ? paces.background : paces[kind.isHeavy ? 'heavy' : 'light'];
    this.history = new History(kind);
  }

  start(nodes: readonly NodeProcess[]): void {
    this.#isWriting = true;
    // The writers begin at different keys, so that one of them soon meets a key that has failed.
    this.#writers = nodes
      .flatMap((node) => this.#pace.insists.map((insists) => ({ node, insists })))
      .map(({ node, insists }, index) => ({
        node,
        insists,
        writes: [],
        lane: 5 * index,
        streak: 0,
        lastError: 'none',
      }));
    this.#loops = this.#writers.map((writer) => this.#write(writer));
  }

  /** From now on, `findStalls` counts from zero. */
  mark(): void {
    for (const writer of this.#writers) writer.streak = 0;
  }

  /** Names the nodes that have not had enough writes confirmed in a row since `mark`. */
  findStalls(): readonly string[] {
    return this.#writers
      .filter(({ node, streak }) => !node.isOffDuty && streak < this.#pace.writesInARow)
      .map(
        ({ node, lane, lastError }) =>
          `${this.name} does not work on ${node.machine.name} in lane ${lane}; its last error: ${lastError}`,
      );
  }

  async stop(): Promise<void> {
    this.#isWriting = false;
    await Promise.all(this.#loops);
  }

  /** The longest wait for a success on the nodes that were not hit; `undefined` if all were. */
  findWaitMs(sinceMs: number, hit: readonly NodeProcess[]): number | undefined {
    const healthy = this.#writers.filter(({ node }) => !hit.includes(node));
    return healthy.length === 0 ? undefined : Math.max(...healthy.map(({ writes }) => longestWaitMs(writes, sinceMs)));
  }

  /** See `slowdown`, for the nodes that were not hit. */
  findSlowdown(sinceMs: number, healedMs: number, hit: readonly NodeProcess[]): number | undefined {
    const healthy = this.#writers.flatMap(({ node, writes }) => (hit.includes(node) ? [] : writes));
    return slowdown(healthy, sinceMs, healedMs);
  }

  /** The time until it worked on every node. */
  recoveryMs(healedMs: number): number {
    return Math.max(...this.#writers.map(({ writes }) => recoveryMs(writes, healedMs)));
  }

  /** The broken promises in what a node reads. With `isStrict`, it rejects for those that a second read would only hide. */
  async check(node: NodeProcess, isStrict: boolean): Promise<readonly string[]> {
    const toText = (faults: readonly string[]): string =>
      `${this.name}, read on ${node.machine.name}, has ${faults.length} faults: ${faults.join('; ')}`;
    const reading = node.ask<readonly Held[]>('read', { name: this.name, lastId: this.history.lastId });
    const faults = await within(clock, readMs, reading).then(
      (held) => {
        const final = isStrict ? this.history.checkAtOnce(held) : [];
        if (final.length > 0) throw new Error(toText(final));
        return this.history.check(held);
      },
      (error: unknown) => [errorText(error)],
    );
    return faults.length === 0 ? [] : [toText(faults)];
  }

  async #write(writer: Writer): Promise<void> {
    const { node } = writer;
    while (this.#isWriting) {
      await pause(this.#pace.pauseMs);
      if (!node.isRunning) continue;
      const [id, fromMs, at] = [this.history.begin(), performance.now(), new Date().toISOString()];
      const outcome = await node
        .ask<Outcome>('write', { name: this.name, id, lane: writer.lane })
        .catch((error: unknown): Outcome => ({ result: 'unknown', error: errorText(error) }));
      const untilMs = performance.now();
      const tookMs = Math.round(untilMs - fromMs);
      this.history.end(id, outcome);
      this.journal.push(JSON.stringify({ id, at, node: node.machine.name, lane: writer.lane, tookMs, ...outcome }));
      writer.writes.push({ fromMs, untilMs, isConfirmed: outcome.result === 'confirmed' });
      writer.streak = outcome.result === 'confirmed' ? writer.streak + 1 : 0;
      if (outcome.result === 'confirmed' || !writer.insists) writer.lane += 1;
      if (outcome.result !== 'confirmed') writer.lastError = outcome.error;
    }
  }
}
