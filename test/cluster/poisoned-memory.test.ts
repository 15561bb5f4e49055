import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import type { SubscribeOptions } from '../../src/cluster/bus/api.ts';
import { BodyChunk } from '../../src/cluster/bus/lanes/body-slab.ts';
import type { Links } from '../../src/cluster/link/api.ts';
import { call, channel, defineService } from '../../src/cluster/rpc/contract.ts';
import { InputCopies } from '../../src/cluster/rpc/input-copies.ts';
import { ClusterError } from '../../src/base/errors.ts';
import { pickRandom, type Random } from '../../src/base/random.ts';
import { lentBytesMax } from '../../src/io/codec/api.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { fuzzRuns } from '../fuzz-runs.ts';
import { mediumValues } from './medium-values.ts';

const service = defineService('echo', {
  version: '1.0.0',
  methods: {
    echo: call<unknown, unknown>({ idempotent: true }),
    raw: call<Uint8Array, Uint8Array>({ idempotent: true, raw: true }),
    items: channel(),
  },
});
const receivers = ['b', 'c'];
const subscriptions: readonly SubscribeOptions[] = [
  {},
  { overflow: 'block' },
  { group: { name: 'workers', strategy: 'random' } },
];

describe('memory that is poisoned on release', () => {
  afterEach(() => mock.restoreAll());

  it('corrupts no event, input or response on slow and failing links @slow', async () => {
    const { seed, numRuns } = fuzzRuns(100);
    const run = new PoisonedRun(seed);
    await run.start();
    for (let round = 0; round < Math.min(numRuns, 1000); round += 1) await run.round();
    await run.stop();
    assert.deepEqual(run.wrong, [], `seed ${seed}`);
    for (const [what, count] of Object.entries(run.counts)) assert.ok(count > 5, `${count} ${what}`);
  });
});

/** Node `a` publishes and calls. `b` is near, and `c` is far. */
class PoisonedRun {
  readonly wrong: string[] = [];
  readonly counts = { events: 0, answers: 0, items: 0, chunks: 0, copies: 0, breaks: 0 };
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #events: unknown[] = [];
  readonly #calls: Promise<void>[] = [];

  constructor(seed: number) {
    this.#cluster = new SimCluster(seed, ['a', ...receivers]);
    this.#random = this.#cluster.simulator.random.fork('traffic');
  }

  async start(): Promise<void> {
    this.#poisonChunks();
    this.#poisonCopies();
    await this.#cluster.startAll({ bus: { windowBytesMax: 2_097_152 } });
    for (const name of receivers) this.#serve(name);
    this.#links.listen((event) => {
      if (event.kind === 'down' && event.reason === 'protocol') this.wrong.push('a link ended over a malformed frame');
    });
    await this.#cluster.pass(2000);
    this.#cluster.network.faults.setEdge('a', 'c', { delayMinMs: 20, delayMaxMs: 60, lossPercent: 2 });
  }

  async round(): Promise<void> {
    for (let index = 0; index < 15; index += 1) this.#publish();
    for (let index = 0; index < 4; index += 1) this.#calls.push(this.#echo(), this.#echoRaw());
    this.#calls.push(this.#echoItems());
    await this.#cluster.pass(this.#random.below(3));
    if (this.#random.below(5) === 0) this.#breakLink();
    await this.#cluster.pass(pickRandom(this.#random, [1, 5, 30, 400]));
    // Some rounds publish while a link is down.
    if (this.#random.below(2) === 0) return;
    await this.#cluster.until(() => receivers.every((name) => this.#links.findLink(name) !== undefined));
  }

  async stop(): Promise<void> {
    await this.#cluster.settle(Promise.all(this.#calls));
    await this.#cluster.pass(3000);
    for (const name of this.#cluster.running) await this.#cluster.settle(this.#cluster.stop(name));
  }

  #serve(name: string): void {
    const { bus, rpc } = this.#cluster.node(name);
    rpc.register(service, { echo: (input) => input, raw: (input) => input, items: (items) => items });
    bus.onFault(({ kind, error }) => this.wrong.push(`${kind} at ${name}: ${error.message}`));
    for (const options of subscriptions) {
      bus.subscribe(
        '/n/*',
        ({ topic, value }) => this.#compare('events', value, this.#events[Number(topic.slice(3))]),
        options,
      );
    }
  }

  #breakLink(): void {
    const link = this.#links.findLink(pickRandom(this.#random, receivers));
    if (link !== undefined) this.counts.breaks += 1;
    link?.close('reset');
  }

  #publish(): void {
    const { bus } = this.#cluster.node('a');
    const value = this.#draw();
    const topic = `/n/${this.#events.push(value) - 1}`;
    const way = this.#random.below(20);
    if (way === 0) bus.publish(topic, this.#withPublishingGetter(value));
    else if (way === 1) assert.ok(bus.publish(topic, { value, notData: Symbol('not data') }).nodes === 0);
    else bus.publish(topic, value, way % 2 === 0 ? undefined : { key: 'k' });
  }

  #withPublishingGetter(value: unknown): unknown {
    const publish = (): void => this.#publish();
    this.#events[this.#events.length - 1] = { value, last: 1 };
    return {
      value,
      get last() {
        publish();
        return 1;
      },
    };
  }

  async #echo(): Promise<void> {
    const value = this.#draw();
    await this.#allowLoss(async () => this.#compare('answers', await this.#client.echo(value), value));
  }

  async #echoRaw(): Promise<void> {
    const bytes = new Uint8Array(this.#drawLength()).fill(this.#random.below(200));
    await this.#allowLoss(async () => this.#compare('answers', await this.#client.raw(bytes), bytes));
  }

  async #echoItems(): Promise<void> {
    const values = Array.from({ length: 5 }, () => this.#draw());
    await this.#allowLoss(async () => {
      let index = 0;
      for await (const item of this.#client.items(values)) this.#compare('items', item, values[index++]);
    });
  }

  async #allowLoss(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      const { code, message } = ClusterError.from(error, 'internal');
      if (!lossCodes.has(code)) this.wrong.push(`${code}: ${message}`);
    }
  }

  get #links(): Links {
    return hostOf(this.#cluster.node('a')).clusterParts.links;
  }

  get #client() {
    return this.#cluster.node('a').rpc.client(service);
  }

  #draw(): unknown {
    return pickRandom(this.#random, Object.values(mediumValues))(this.#drawLength(), this.#random.below(200));
  }

  #drawLength(): number {
    if (this.#random.below(400) === 0) return 1_100_000;
    return pickRandom(this.#random, [10, 1000, 4096, 8192, lentBytesMax - 30, 40_000]) + this.#random.below(60);
  }

  #compare(what: 'events' | 'answers' | 'items', got: unknown, sent: unknown): void {
    this.counts[what] += 1;
    if (!isDeepStrictEqual(got, sent)) this.wrong.push(`number ${this.counts[what]} of the ${what} has changed`);
  }

  #poisonChunks(): void {
    const { counts, wrong } = this;
    const holders = new WeakMap<BodyChunk, number>();
    for (const [name, step] of [['hold', 1] as const, ['release', -1] as const]) {
      const original: () => void = Reflect.get(BodyChunk.prototype, name);
      mock.method(BodyChunk.prototype, name, function count(this: BodyChunk) {
        const left = (holders.get(this) ?? 0) + step;
        holders.set(this, left);
        if (left < 0) wrong.push('a chunk was released too often');
        if (left === 0) {
          this.bytes.fill(poison);
          counts.chunks += 1;
        }
        original.call(this);
      });
    }
  }

  #poisonCopies(): void {
    const { counts, wrong } = this;
    const release: InputCopies['release'] = Reflect.get(InputCopies.prototype, 'release');
    mock.method(InputCopies.prototype, 'release', function fill(this: InputCopies, copy: Uint8Array) {
      if (copy.every((byte) => byte === poison)) wrong.push('a copy was released twice');
      copy.fill(poison);
      counts.copies += 1;
      release.call(this, copy);
    });
  }
}

/** No value is filled with it. */
const poison = 0xee;
const lossCodes = new Set(['link-lost', 'not-executed', 'unavailable', 'deadline-exceeded', 'overloaded']);
