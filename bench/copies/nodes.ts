/** The nodes of the bench `copies`, from the bundled package. */
import { pathToFileURL } from 'node:url';
import type * as Scalebus from '../../src/index.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { until } from '../harness/clock.ts';
import { packageEntry } from '../harness/paths.ts';
import { inFlight, recordBytes, type Work } from './client.ts';

/** A node without a data folder holds no replica. */
export interface NodeSetup {
  readonly port: number;
  readonly voters: readonly string[];
  readonly data?: string;
}

export const roles: Roles = {
  node: async ({ port, voters, data }: NodeSetup): Promise<Actor> => {
    const { createNode } = (await import(pathToFileURL(packageEntry).href)) as typeof Scalebus;
    const node = createNode({ port, seeds: voters, ...(data === undefined ? {} : { data, registry: { voters } }) });
    await node.start();
    await node.startup.whenReady();
    const written = new Map<string, number>();
    const verbs = {
      define: (name: string) => define(node, name),
      write: ({ name, seconds }: { name: string; seconds: number }) =>
        measure(async () => {
          const first = written.get(name) ?? 0;
          const count = await write(await node.streams.open(name), first, seconds);
          written.set(name, first + count);
          return count;
        }),
      read: (name: string) => measure(async () => read(await node.streams.open(name), written.get(name) ?? 0)),
    };
    return { verbs, stop: () => undefined };
  },
};

async function define(node: Scalebus.ClusterNode, name: string): Promise<void> {
  await until('all nodes', () => node.members().length === 4);
  // A strict stream always syncs.
  const keeping = name === 'synced' ? {} : { strict: false, sync: 'never' as const };
  const stream = await node.streams.define(name, keeping);
  await until('both followers', async () => (await stream.info()).copyNodes?.length === 2, 50_000);
}

async function measure(work: () => Promise<number>): Promise<Work> {
  const startMs = performance.now();
  const records = await work();
  return { records, seconds: (performance.now() - startMs) / 1000 };
}

function fill(value: Buffer, number: number): Buffer {
  for (let at = 0; at < value.length; at += 1) value[at] = number + at;
  value.writeUInt32BE(number);
  return value;
}

async function write(stream: Scalebus.EventStream, first: number, seconds: number): Promise<number> {
  const endMs = performance.now() + seconds * 1000;
  let next = first;
  const loop = async (): Promise<void> => {
    while (performance.now() < endMs) {
      next += 1;
      const { copies = 1 } = await stream.append(fill(Buffer.allocUnsafe(recordBytes), next - 1));
      if (copies < 3) throw new Error(`a receipt names ${copies} of the three replicas`);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, loop));
  return next - first;
}

async function read(stream: Scalebus.EventStream, count: number): Promise<number> {
  const expected = Buffer.alloc(recordBytes);
  let next = 0;
  for await (const { value } of stream.read({ untilNow: true })) {
    if (!fill(expected, next).equals(value as Uint8Array)) throw new Error(`record ${next} is wrong`);
    next += 1;
  }
  if (next !== count) throw new Error(`the stream has ${next} of ${count} records`);
  return count;
}
