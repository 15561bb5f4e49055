/** One node of the bench `registry`: a voter, or a client that makes the load. */
import assert from 'node:assert/strict';
import { closeSync, fdatasyncSync, openSync, writeSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import type * as Scalebus from 'scalebus';
import type { Actor, Roles } from '../harness/agent.ts';
import { sharedNowUs } from '../harness/clock.ts';
import { closedLoop, type LoopResult } from '../harness/closed-loop.ts';
import { packageEntry } from '../harness/paths.ts';
import { Samples } from '../harness/samples.ts';
import { median } from '../harness/stats.ts';
import { connectEtcdGrpc, type KeyClient } from './etcd-grpc.ts';

/** What a client is asked to do. */
export interface Load {
  readonly work: 'write' | 'read' | 'lock';
  readonly concurrency: number;
  readonly seconds: number;
}

const paths = Array.from({ length: 256 }, (_, index) => `/bench/${index}`);
const valueOf = (path: string): string => path.padEnd(100, '.');

/** `node` takes the options of a node. With `grpcPort`, the load goes to etcd directly. */
export const roles: Roles = {
  node: async ({ grpcPort, ...options }: Scalebus.NodeOptions & { readonly grpcPort?: number }): Promise<Actor> => {
    const { createNode } = (await import(pathToFileURL(packageEntry).href)) as typeof Scalebus;
    const node = createNode(options);
    await node.start();
    const { registry } = node;
    const own: KeyClient = {
      put: async (path, value) => registry.put(path, value),
      has: async (path, value) => (await registry.get(path))?.value === value,
    };
    const keys = grpcPort === undefined ? own : connectEtcdGrpc(grpcPort);
    const works: Record<Load['work'], (path: string) => Promise<unknown>> = {
      write: async (path) => keys.put(path, valueOf(path)),
      read: async (path) => keys.has(path, valueOf(path)),
      lock: async () => (await registry.lock('bench')).release(),
    };
    const samples = new Samples();
    const arrivalsUs: number[] = [];
    const anyValue = {
      '~standard': { version: 1, vendor: 'bench', validate: (value: unknown) => ({ value }) },
    } as const;
    return {
      verbs: {
        async check() {
          await Promise.all(paths.map(works.write));
          assert.ok((await Promise.all(paths.map(works.read))).every(Boolean), 'a read gave another value');
        },
        run: async ({ work, ...load }: Load): Promise<LoopResult> =>
          closedLoop((path, answered, failed) => void works[work](path as string).then(answered, failed), {
            ...load,
            samples,
            pool: paths,
            isRight: (_path, answer) => answer !== false,
          }),
        leads: () => /^scalebus_registry_leader(?:\{.*\})? 1/m.test(node.metricsText()),
        watch: () =>
          void node.config.watch('bench', anyValue, (value) => {
            if (value !== undefined) arrivalsUs.push(sharedNowUs());
          }),
        arrivals: () => arrivalsUs,
        apply: async (count: number) => applyInTurn(node, count),
        syncUs: measureSync,
        write: async () => (await Promise.allSettled([registry.put('/after', '')]))[0].status === 'fulfilled',
      },
      stop: async () => node.stop(),
    };
  },
};

/** Returns the start time of each `apply`. */
async function applyInTurn({ resources }: Scalebus.ClusterNode, count: number): Promise<number[]> {
  const startsUs = [];
  for (let value = 0; value < count; value += 1) {
    startsUs.push(sharedNowUs());
    const { revision } = await resources.apply([
      { file: 'bench.yaml', text: `kind: config\nname: bench\nvalue: { number: ${value} }` },
    ]);
    await resources.wait(revision);
  }
  return startsUs;
}

/** The median time of one small write and its sync. */
function measureSync(path: string): number {
  const file = openSync(path, 'w');
  const timesUs = Array.from({ length: 100 }, () => {
    const start = sharedNowUs();
    writeSync(file, valueOf(''));
    fdatasyncSync(file);
    return sharedNowUs() - start;
  });
  closeSync(file);
  return median(timesUs);
}
