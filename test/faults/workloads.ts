/** What the nodes of the fault tests do, through the public API alone. Every write has a number of its own. */
import type * as Package from '../../src/index.js';
import { openMqtt } from './mqtt-workload.js';

/** A number that a workload holds. */
export interface Held {
  readonly id: number;
  /** Where it is, if the workload promises that this never changes. */
  readonly place?: number;
}

/** One kind of stored data. */
export interface Workload {
  /** Resolves with the place of the number, if places are promised. */
  write(id: number): Promise<number | undefined>;
  read(): Promise<readonly Held[]>;
}

/** What a workload gets from its process. */
export interface WorkloadContext {
  /** The built package. */
  readonly scalebus: typeof Package;
  readonly node: Package.ClusterNode;
  /** The names of all nodes. */
  readonly names: readonly string[];
  /** False after a restart. */
  readonly isFirstStart: boolean;
  /** Tells the test that a consumer has got a number. */
  readonly onConsumed: (id: number) => Promise<unknown>;
}

const keys = Array.from({ length: 16 }, (_, index) => `key${index}`);

/** All workloads. They run at the same time, as they do for users. */
export const workloads = {
  'strict stream': (context) => openStreams(context, 'strict'),
  'stream with a copy': (context) => openStreams(context, 'copied'),
  'strict object': openObjects,
  'shared set': openSet,
  'MQTT session': openMqtt,
  registry: ({ node: { registry } }) =>
    Promise.resolve({
      write: (id) => registry.put(`/faults/${id}`, 'written').then(() => undefined),
      read: async () => (await registry.children('/faults')).map((name) => ({ id: Number(name) })),
    }),
} satisfies Record<string, (context: WorkloadContext) => Promise<Workload>>;

/** The name of a workload. */
export type WorkloadName = keyof typeof workloads;

/** Each node is the first home of one stream, so every fault hits a home and a copy. */
async function openStreams(context: WorkloadContext, kind: 'strict' | 'copied'): Promise<Workload> {
  const { node, names, isFirstStart, onConsumed } = context;
  const strict = kind === 'strict';
  const settings = strict ? { strict } : { copies: 2 as const, whenFull: 'refuse' as const };
  if (isFirstStart) await node.streams.define(`${kind}-${node.name}`, settings);
  const streams = new Map<string, Package.EventStream>();
  async function open(name: string): Promise<Package.EventStream> {
    const stream = streams.get(name) ?? (await node.streams.open(`${kind}-${name}`));
    if (streams.has(name)) return stream;
    streams.set(name, stream);
    stream.consumer('count', { from: 'start', ackWait: '3s' }).handle(({ value }) => onConsumed(Number(value)));
    return stream;
  }
  return {
    async write(id) {
      const { sequence } = await (await open(pick(names, id))).append(id, { id: String(id) });
      return strict ? sequence : undefined;
    },
    async read() {
      const held: Held[] = [];
      for (const name of names) {
        // The checker finds what a gap hides.
        for await (const { value, sequence } of (await open(name)).read({ untilNow: true, onGap: () => undefined })) {
          held.push(strict ? { id: Number(value), place: sequence } : { id: Number(value) });
        }
      }
      return held;
    },
  };
}

async function openObjects({ node }: WorkloadContext): Promise<Workload> {
  const type = await node.objects.define('list', {
    strict: true,
    slots: 16,
    state: { ids: [] as number[] },
    methods: { add: ({ state }, id: number) => state.ids.push(id) },
    reads: { all: ({ state }) => state.ids },
  });
  return {
    write: (id) => node.objects.get(type, pick(keys, id)).add(id),
    async read() {
      const lists = await Promise.all(keys.map((key) => node.objects.get(type, key).all()));
      return lists.flatMap((ids) => ids.map((id, index) => ({ id, place: index + 1 })));
    },
  };
}

async function openSet({ node: { shared } }: WorkloadContext): Promise<Workload> {
  await shared.join();
  return {
    async write(id) {
      await shared.set(pick(keys, id)).add(String(id));
      return undefined;
    },
    async read() {
      const sets = await Promise.all(keys.map((key) => shared.set(key).values()));
      return sets.flat().map((member) => ({ id: Number(member) }));
    },
  };
}

function pick(names: readonly string[], id: number): string {
  return names[id % names.length] ?? '';
}
