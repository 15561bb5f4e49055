/** Works off one run for each run that it starts, so the queue keeps its length. */
import assert from 'node:assert/strict';
import type { Actor } from '../harness/agent.ts';
import { until } from '../harness/clock.ts';
import type { MailRun, Queue } from './queue.ts';

/** The shape of a load. */
export interface Load {
  /** Runs in the queue between turns. */
  readonly waiting: number;
  /** Runs in one call, and such calls in flight. */
  readonly batch: number;
  readonly producers: number;
  readonly concurrency: number;
}

export interface ClientSetup {
  readonly port: number;
  readonly load: Load;
}

const fillBatch = 1000;
const checkedRuns = 200;

const toResult = (number: number): number => 3 * number + 1;

function toRun(number: number): MailRun {
  const input = { number, to: `customer-${number}@example.com`, subject: 'Your order has left our warehouse' };
  return { id: `mail-${number}`, input };
}

/** Fills the queue, and checks the first answers. */
export async function startLoad(queue: Queue, load: Load): Promise<Actor> {
  const steady = new SteadyLoad(queue, load);
  await steady.fill();
  await steady.check();
  const verbs = { turn: (seconds: number) => steady.takeTurn(seconds), check: () => steady.check() };
  return { verbs, stop: () => undefined };
}

class SteadyLoad {
  readonly #queue: Queue;
  readonly #load: Load;
  /** The numbers of the runs that have reached the handler, in that order. */
  readonly #seen = new Set<number>();
  readonly #faults: string[] = [];
  /** Handlers that wait for a start, and starts that wait for handlers. One of the two is empty. */
  readonly #handlers: (() => void)[] = [];
  readonly #credits: { left: number; readonly resolve: () => void }[] = [];
  #started = 0;
  #onFull: (() => void) | undefined;

  constructor(queue: Queue, load: Load) {
    this.#queue = queue;
    this.#load = load;
  }

  async fill(): Promise<void> {
    const { waiting, concurrency } = this.#load;
    // The handler notices if the repeated id runs twice.
    await this.#queue.start([toRun(0)]);
    const produce = async (): Promise<void> => {
      while (this.#started < waiting) await this.#start(fillBatch);
    };
    await Promise.all([produce(), produce()]);
    await this.#queue.work(concurrency, (run) => this.#handle(run));
  }

  async takeTurn(seconds: number): Promise<{ ops: number; opsPerSec: number }> {
    const [first, startMs] = [this.#started, performance.now()];
    const produce = async (): Promise<void> => {
      while (performance.now() - startMs < seconds * 1000) await this.#pass(this.#load.batch);
    };
    await Promise.all(Array.from({ length: this.#load.producers }, produce));
    // The waiting handlers had their runs before the turn began, so it ends only when they are replaced.
    await new Promise<void>((resolve) => {
      this.#onFull = resolve;
      this.#match();
    });
    const ops = this.#started - first;
    return { ops, opsPerSec: (1000 * ops) / (performance.now() - startMs) };
  }

  async check(): Promise<void> {
    await this.#pass(checkedRuns);
    const ended = [...this.#seen].slice(0, this.#seen.size - this.#handlers.length);
    for (const number of ended.slice(-checkedRuns)) {
      const { id } = toRun(number);
      await until(`the result of ${id}`, async () => (await this.#queue.readResult(id)) === toResult(number));
    }
    // Runs begin in about the order of their start, so one that is far behind was lost.
    for (let number = 0; number < ended.length - 2 * fillBatch; number += 1) {
      if (!this.#seen.has(number)) this.#faults.push(`mail-${number} did not run`);
    }
    assert.deepEqual(this.#faults.slice(0, 10), []);
  }

  #start(count: number): Promise<unknown> {
    return this.#queue.start(Array.from({ length: count }, () => toRun(this.#started++)));
  }

  async #pass(count: number): Promise<void> {
    await this.#start(count);
    await new Promise<void>((resolve) => {
      this.#credits.push({ left: count, resolve });
      this.#match();
    });
  }

  #handle({ id, input: { number, to, subject } }: MailRun): Promise<number> {
    const sent = toRun(number);
    if (id !== sent.id || to !== sent.input.to || subject !== sent.input.subject) {
      this.#faults.push(`${id} has a wrong input`);
    }
    if (this.#seen.has(number)) this.#faults.push(`${id} ran twice`);
    this.#seen.add(number);
    return new Promise((resolve) => {
      this.#handlers.push(() => resolve(toResult(number)));
      this.#match();
    });
  }

  #match(): void {
    for (let credit = this.#credits[0]; credit !== undefined && this.#handlers.length > 0; credit = this.#credits[0]) {
      this.#handlers.shift()?.();
      credit.left -= 1;
      if (credit.left === 0) this.#credits.shift()?.resolve();
    }
    if (this.#handlers.length >= this.#load.concurrency) this.#onFull?.();
  }
}
