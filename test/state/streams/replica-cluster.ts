import { sleep } from '../../../src/base/time/waiting.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import type { AppendReceipt, EventStream, StreamInfo, StreamSettings } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

/** Simulated nodes with data folders and a registry, and the stream `jobs`. */
export class ReplicaCluster {
  readonly cluster: SimCluster;
  readonly registry: MemoryRegistry;
  /** What nodes get from their next start on. */
  options: NodeOptions;

  constructor(names: readonly string[], options: NodeOptions = {}) {
    this.cluster = new SimCluster(11, names);
    this.registry = new MemoryRegistry(this.cluster.network.machine('registry').clock);
    this.options = options;
  }

  async start(...names: readonly string[]): Promise<void> {
    const options = { data: 'data', registry: this.registry, copies: 1 as const, ...this.options };
    await this.cluster.settle(Promise.all(names.map((name) => this.cluster.start(name, options))));
    await this.cluster.pass(500);
  }

  async stop(...names: readonly string[]): Promise<void> {
    await this.cluster.settle(Promise.all(names.map((name) => this.cluster.stop(name))));
  }

  killAll(): void {
    for (const name of this.cluster.running) this.cluster.kill(name, 'reset');
  }

  async define(node: string, settings: StreamSettings): Promise<void> {
    await this.cluster.settle(this.cluster.node(node).streams.define('jobs', settings));
    await this.cluster.pass(500);
  }

  use<T>(node: string, work: (stream: EventStream) => Promise<T>, name = 'jobs'): Promise<T> {
    return this.cluster.settle(this.cluster.node(node).streams.open(name).then(work));
  }

  append(node: string, id: string): Promise<AppendReceipt> {
    return this.use(node, (stream) => stream.append(id, { id }));
  }

  info(node: string): Promise<StreamInfo> {
    return this.use(node, (stream) => stream.info());
  }

  read(node: string, name = 'jobs'): Promise<unknown[]> {
    const readAll = async (stream: EventStream): Promise<unknown[]> => {
      const seen: unknown[] = [];
      for await (const { value } of stream.read({ untilNow: true, onGap: () => seen.push('gap') })) seen.push(value);
      return seen;
    };
    return this.use(node, readAll, name);
  }

  /** The running nodes that have files of the stream. */
  holders(): readonly string[] {
    const { cluster } = this;
    const holds = (name: string): boolean => cluster.disk(name).names.filePaths.some((path) => path.includes('jobs'));
    return cluster.running.filter(holds).toSorted();
  }

  /** Appends on a node while `work` runs and for `afterMs` more. Resolves with the longest time without a receipt. */
  async measurePause(node: string, work: () => unknown, afterMs: number): Promise<number> {
    const { cluster } = this;
    const { clock } = cluster.network.machine('registry');
    const stream = await cluster.settle(cluster.node(node).streams.open('jobs'));
    const done = new AbortController();
    let longestMs = 0;
    const writing = (async () => {
      while (!done.signal.aborted) {
        const startMs = clock.now();
        await stream.append(startMs, { id: `at ${startMs}` });
        longestMs = Math.max(longestMs, clock.now() - startMs);
        await sleep(clock, 100);
      }
    })();
    await work();
    await cluster.pass(afterMs);
    done.abort();
    await cluster.settle(writing);
    return longestMs;
  }
}
