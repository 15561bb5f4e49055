import type { Account } from '../../../src/cluster/access/options.ts';
import type { EdgeOptions } from '../../../src/features/edge/options.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import type {
  EventStream,
  StreamDefinition,
  StreamEvent,
  StreamGap,
  StreamInfo,
} from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const key = 'the key of the first edge';

/** What differs between tests. */
export interface PairOptions {
  readonly account?: Omit<Account, 'key'>;
  readonly edge?: Partial<EdgeOptions>;
  readonly hubNode?: NodeOptions;
  readonly edgeNode?: NodeOptions;
  /** Names of further machines. */
  readonly others?: readonly string[];
}

/** A simulated hub and an edge, `edge1`, with what tests do with them. */
export class EdgePair {
  readonly cluster: SimCluster;
  readonly #options: PairOptions;

  constructor(seed: number, options: PairOptions = {}) {
    this.cluster = new SimCluster(seed, ['hub', 'edge', ...(options.others ?? [])]);
    this.#options = options;
  }

  async startHub(): Promise<void> {
    const { account, hubNode } = this.#options;
    const accounts = { edge1: { ...account, key } };
    await this.settle(this.cluster.start('hub', { data: 'data', accounts, ...hubNode }), 60_000);
  }

  async startEdge(): Promise<void> {
    const { edge, edgeNode } = this.#options;
    const options = { hub: ['hub:7700'], name: 'edge1', key, ...edge };
    const node = { data: 'data', label: 'edge', seeds: [], edge: options, ...edgeNode };
    await this.settle(this.cluster.start('edge', node), 60_000);
  }

  async start(): Promise<void> {
    await this.startHub();
    await this.startEdge();
    await this.cluster.pass(3000);
  }

  settle<T>(promise: Promise<T>, maxMs = 20_000): Promise<T> {
    return this.cluster.settle(promise, maxMs);
  }

  define(node: string, name: string, definition: StreamDefinition = {}): Promise<EventStream> {
    return this.settle(this.cluster.node(node).streams.define(name, definition));
  }

  async append(node: string, name: string, values: readonly unknown[], topic?: string): Promise<void> {
    const stream = await this.settle(this.cluster.node(node).streams.open(name));
    const options = topic === undefined ? {} : { topic };
    await this.settle(Promise.all(values.map((value) => stream.append(value, options))));
  }

  /** The values that a stream has; gaps are texts. */
  async values(node: string, name: string): Promise<readonly unknown[]> {
    const stream = await this.settle(this.cluster.node(node).streams.open(name));
    const seen: (StreamEvent | StreamGap)[] = [];
    const read = async (): Promise<void> => {
      const reading = stream.read({ untilNow: true, onGap: (gap) => seen.push(gap) });
      for await (const event of reading) seen.push(event);
    };
    await this.settle(read());
    // The gaps of a chunk are told before its events.
    const placeOf = (one: StreamEvent | StreamGap): number => ('value' in one ? one.sequence : one.from - 0.5);
    const ordered = seen.toSorted((left, right) => placeOf(left) - placeOf(right));
    return ordered.map((one) => ('value' in one ? one.value : `gap: ${one.reason}`));
  }

  async info(node: string, name: string): Promise<StreamInfo> {
    const stream = await this.settle(this.cluster.node(node).streams.open(name));
    return this.settle(stream.info());
  }

  async stop(): Promise<void> {
    for (const name of this.cluster.running.toReversed()) await this.settle(this.cluster.stop(name), 60_000);
  }
}
