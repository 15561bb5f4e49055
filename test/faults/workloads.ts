/** What the nodes of the fault tests do, through the public API alone. Every write has a number of its own. */
import type * as Package from '../../src/index.ts';
import { openEdge } from './edge-workload.ts';
import type { Held, Promises } from './history.ts';
import { openMqtt } from './mqtt-workload.ts';
import { openCompaction, openReadings } from './readings-workloads.ts';
import { openJobs, openLocks, openRegistry } from './registry-workloads.ts';
import { openLatest, openReports, type ReportWay } from './report-workload.ts';

/** One kind of stored data. */
export interface Workload {
  /** The lane chooses the key or the stream. Resolves with the place of the number, if places are promised. */
  write(id: number, lane: number): Promise<number | undefined>;
  /** No write has had a number above `lastId`. */
  read(lastId: number): Promise<readonly Held[]>;
}

/** What a workload gets from its process. */
export interface WorkloadContext {
  /** The built package. */
  readonly scalebus: typeof Package;
  readonly node: Package.ClusterNode;
  /** The names of all members. */
  readonly names: readonly string[];
  /** False after a restart. */
  readonly isFirstStart: boolean;
  /** Starts the one MQTT broker of this node, if it does not run yet. */
  readonly startBroker: () => Promise<unknown>;
  /** Tells the test that a number has reached the end that the workload promises. */
  readonly onArrival: (id: number) => Promise<unknown>;
}

/** A workload as the test process knows it. */
export interface WorkloadKind extends Promises {
  readonly open: (context: WorkloadContext) => Promise<Workload>;
  /** A read that ends without an error MUST have every confirmed write, also the first read. */
  readonly isStrict?: true;
  /** Its writers are at the edge, and not on the members. */
  readonly writesAtEdge?: true;
  /** A write costs much, so there are fewer of them. */
  readonly isHeavy?: true;
  /** What a dead node holds is free only when its session has ended, so no goal limits the wait. */
  readonly waitsForSession?: true;
  /** A write waits for work that is usually in the background. So one success on each node is enough, and its times have no goal. */
  readonly isBackground?: true;
}

const keys = Array.from({ length: 16 }, (_, index) => `key${index}`);

/** All workloads, by the name that `FAULT_WORKLOADS` takes. They run at the same time, as they do for users. */
export const workloads: Readonly<Record<string, WorkloadKind>> = {
  stream: { open: openStreams, end: 'consumer', isStrict: true },
  object: { open: openObjects, isStrict: true },
  set: { open: openSet, isStrict: true },
  map: { open: openMap, isStrict: true },
  session: { open: openMqtt },
  registry: { open: openRegistry, isStrict: true },
  lock: { open: openLocks, isStrict: true, isHeavy: true, waitsForSession: true },
  job: { open: openJobs, end: 'handler', isHeavy: true },
  edge: { open: openEdge, isStrict: true, writesAtEdge: true },
  history: { open: openReadings, isStrict: true },
  compaction: { open: openCompaction, isStrict: true, isBackground: true },
  'mqtt3-report': reports('mqtt3'),
  'mqtt5-report': reports('mqtt5'),
  'http-report': reports('http'),
  'coap-report': reports('coap'),
  latest: { open: openLatest, isAtLeastOnce: true, isHeavy: true },
};

/** A report without an acknowledgement may have reached only some sinks, and a device repeats it. */
function reports(way: ReportWay): WorkloadKind {
  const open = (context: WorkloadContext): Promise<Workload> => openReports(context, way);
  return { open, end: 'target of the bridge', isAtLeastOnce: true, isStrict: true, isHeavy: true };
}

/** Each node is the first leader of one stream, so every fault hits a leader and a follower. */
async function openStreams({ node, names, isFirstStart, onArrival }: WorkloadContext): Promise<Workload> {
  if (isFirstStart) await node.streams.define(`stream-${node.name}`);
  const streams = new Map<string, Package.EventStream>();
  async function open(name: string): Promise<Package.EventStream> {
    const stream = streams.get(name) ?? (await node.streams.open(`stream-${name}`));
    if (streams.has(name)) return stream;
    streams.set(name, stream);
    stream.consumer('count', { from: 'start', ackWait: '3s' }).handle(({ value }) => onArrival(Number(value)));
    return stream;
  }
  return {
    async write(id, lane) {
      const { sequence } = await (await open(pick(names, lane))).append(id, { id: String(id) });
      return sequence;
    },
    async read() {
      const held: Held[] = [];
      for (const name of names) {
        // The checker finds what a gap hides.
        for await (const { value, sequence } of (await open(name)).read({ untilNow: true, onGap: () => undefined })) {
          held.push({ id: Number(value), place: sequence });
        }
      }
      return held;
    },
  };
}

async function openObjects({ node }: WorkloadContext): Promise<Workload> {
  const type = await node.objects.define('list', {
    slots: 16,
    state: { ids: [] as number[] },
    methods: { add: ({ state }, id: number) => state.ids.push(id) },
    reads: { all: ({ state }) => state.ids },
  });
  return {
    write: (id, lane) => node.objects.get(type, pick(keys, lane)).add(id),
    async read() {
      const lists = await Promise.all(keys.map((key) => node.objects.get(type, key).all()));
      return lists.flatMap((ids) => ids.map((id, index) => ({ id, place: index + 1 })));
    },
  };
}

async function openSet({ node: { shared } }: WorkloadContext): Promise<Workload> {
  await shared.join();
  return {
    async write(id, lane) {
      await shared.set(pick(keys, lane)).add(String(id));
      return undefined;
    },
    async read() {
      const sets = await Promise.all(keys.map((key) => shared.set(key).values()));
      return sets.flat().map((member) => ({ id: Number(member) }));
    },
  };
}

async function openMap({ node: { shared } }: WorkloadContext): Promise<Workload> {
  await shared.join();
  const mapOf = (key: string): Package.SharedMap<number> => shared.map<number>(`map-${key}`);
  return {
    async write(id, lane) {
      await mapOf(pick(keys, lane)).set(String(id), id);
      return undefined;
    },
    async read() {
      const maps = await Promise.all(keys.map((key) => mapOf(key).entries()));
      return maps.flatMap((map) => Array.from(map.values(), (id) => ({ id })));
    },
  };
}

function pick(names: readonly string[], lane: number): string {
  return names[lane % names.length] ?? '';
}
