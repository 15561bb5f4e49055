import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';

const seeds = Number(process.env['SCALEBUS_TEST_SEEDS'] ?? 3);

/** Three nodes with data, and two that publish numbers all the time. */
class Recording {
  readonly cluster: SimCluster;
  readonly sent = { p: 0, q: 0 };
  /** The numbers of `q` that a subscription has confirmed as handled. */
  readonly handled: number[] = [];
  readonly #options;
  #sending: Promise<unknown> = Promise.resolve();
  #isOver = false;

  constructor(seed: number) {
    this.cluster = new SimCluster(seed, ['a', 'b', 'c', 'p', 'q']);
    this.#options = {
      data: 'data',
      copies: 1 as const,
      registry: new MemoryRegistry(this.cluster.network.machine('registry').clock),
    };
  }

  async start(name: string): Promise<void> {
    await this.cluster.settle(this.cluster.start(name, name in this.sent ? {} : this.#options));
    await this.cluster.pass(600);
  }

  async begin(strict = false): Promise<this> {
    for (const name of ['a', 'b', 'c', 'p', 'q']) await this.start(name);
    await this.cluster.settle(this.cluster.node('a').streams.define('all', { copies: 2, strict, topics: ['/**'] }));
    this.#sending = Promise.all([this.#send('p'), this.#send('q')]);
    await this.cluster.pass(50);
    return this;
  }

  async findNodes(): Promise<{ readonly home: string; readonly copy?: string }> {
    const stream = await this.cluster.settle(this.cluster.node('q').streams.open('all'));
    return this.cluster.settle(stream.info());
  }

  /** The recorded values by topic, and the number of gaps. */
  async end(): Promise<{ readonly values: Record<string, unknown[]>; readonly gaps: number }> {
    this.#isOver = true;
    await this.cluster.settle(this.#sending);
    await this.cluster.pass(20_000);
    const result = { values: {} as Record<string, unknown[]>, gaps: 0 };
    const read = async (): Promise<void> => {
      const stream = await this.cluster.node('q').streams.open('all');
      for await (const { topic, value } of stream.read({ untilNow: true, onGap: () => void (result.gaps += 1) })) {
        (result.values[topic] ??= []).push(value);
      }
    };
    await this.cluster.settle(read());
    return result;
  }

  get all(): Record<string, unknown[]> {
    return {
      '/p': [...Array.from({ length: this.sent.p }).keys()],
      '/q': [...Array.from({ length: this.sent.q }).keys()],
    };
  }

  async #send(name: 'p' | 'q'): Promise<void> {
    const { bus, parts } = this.cluster.node(name);
    while (!this.#isOver) {
      const number = this.sent[name];
      this.sent[name] += 1;
      if (name === 'p') bus.publish('/p', number);
      else {
        const { confirmed, missing } = await bus.publishConfirmed('/q', number, { timeout: '5s' }).catch(recoverReport);
        if (confirmed.length > 0 && missing.length === 0) this.handled.push(number);
      }
      await sleep(parts.clock, 1);
    }
  }
}

describe('a replicated stream that records topics @slow', () => {
  for (let seed = 1; seed <= seeds; seed += 1) {
    it(`stores each event once and in order after its leaders have stopped in turn (seed ${seed})`, async () => {
      const run = await new Recording(seed).begin(seed % 2 === 0);
      for (let round = 0; round < 3; round += 1) {
        const { home: leader } = await run.findNodes();
        await run.cluster.settle(run.cluster.stop(leader));
        await run.start(leader);
      }
      assert.deepEqual(await run.end(), { values: run.all, gaps: 0 });
    });

    it(`duplicates nothing and reports each loss if a node fails during the handover (seed ${seed})`, async () => {
      const run = await new Recording(seed).begin();
      const { cluster } = run;
      const { home: leader, copy = '' } = await run.findNodes();
      const stopping = Promise.allSettled([cluster.node(leader).stop()]);
      await cluster.pass((seed * 3.7) % 40);
      if (seed % 3 === 0) cluster.network.machine('p').loop.stall(2500, 'timer');
      else cluster.failPower(seed % 3 === 1 ? leader : copy);
      if (seed % 3 !== 1) await cluster.settle(stopping.then(() => cluster.stop(leader)));
      for (const name of [leader, copy]) if (!cluster.running.includes(name)) await run.start(name);
      const { values, gaps } = await run.end();
      for (const numbers of Object.values(values)) assert.equal(new Set(numbers).size, numbers.length);
      assert.deepEqual(
        run.handled.filter((number) => values['/q']?.includes(number) !== true),
        [],
      );
      if (gaps === 0) assert.deepEqual(values, run.all);
    });
  }
});
