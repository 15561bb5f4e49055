/** The processes of the cases with whole nodes: streams, consumers, and an edge with its hub, through the public surface. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Actor, Roles } from '../harness/agent.ts';
import { packageEntry } from '../harness/paths.ts';
import { iotEvent, poolSize } from '../payload.ts';

interface Event {
  readonly value: unknown;
}
interface Stream {
  append(value: unknown, options: { readonly topic: string }): Promise<unknown>;
  read(options: { readonly untilNow: boolean }): {
    toObservable(): {
      subscribe(observer: { next(event: Event): void; error(error: unknown): void; complete(): void }): unknown;
    };
  };
  consumer(name: string): {
    handle(handle: (event: Event) => void, options: { readonly concurrencyMax: number }): () => Promise<void>;
    info(): Promise<{ readonly position: number }>;
  };
  /** How far a hub has the records. */
  info(): Promise<{
    readonly copy?: string;
    readonly bytes?: number;
    readonly upstream?: readonly { readonly position: number }[];
  }>;
}
interface Node {
  readonly address: string;
  readonly streams: { define(name: string, definition?: object): Promise<Stream> };
  start(): Promise<void>;
  stop(): Promise<void>;
}
type CreateNode = (options: object) => Node;

/** How a node of these cases is started. */
export interface StreamNodeOptions {
  readonly port: number;
  /** More options of the node. */
  readonly more?: object;
  /** A folder that is there already. */
  readonly folder?: string;
}

/** What a measured part did. */
export interface StreamResult {
  readonly events: number;
  readonly seconds: number;
  readonly cpuUs: number;
}

/** Events that a program has on their way to the log. */
const inFlight = 8192;

/** Parts of the work that the suite asks for, one after the other. */
export const roles: Roles = {
  node: async ({ port, more = {}, folder: given }: StreamNodeOptions): Promise<Actor> => {
    const { createNode } = (await import(pathToFileURL(packageEntry).href)) as { readonly createNode: CreateNode };
    const folder = given ?? mkdtempSync(join(tmpdir(), 'scalebus-bench-stream-'));
    const startedAt = performance.now();
    const node = createNode({
      name: `node-${port.toString()}`,
      host: '127.0.0.1',
      port,
      seeds: [],
      data: folder,
      ...more,
    });
    await node.start();
    const startMs = performance.now() - startedAt;
    const define = async (name: string, definition?: object): Promise<Stream> => node.streams.define(name, definition);
    return {
      info: { address: node.address, startMs },
      verbs: {
        define: async ({ name: stream, definition }: { readonly name: string; readonly definition?: object }) => {
          await define(stream, definition);
        },
        append: async (count: number) => append(await define('readings', { sync: 'never' }), count),
        appendCopied: async (count: number) => {
          const stream = await define('copied', { copies: 2 });
          const result = await append(stream, count);
          if ((await stream.info()).copy === undefined) throw new Error('the stream has no other replica');
          return result;
        },
        read: async () => read(await define('readings', { sync: 'never' })),
        consume: async (count: number) => consume(await define('readings', { sync: 'never' }), count),
        sent: async () => (await (await define('readings', { sync: 'never' })).info()).upstream?.[0]?.position ?? 1,
        bytes: async () => (await (await define('readings', { sync: 'never' })).info()).bytes ?? 0,
        idle: async (count: number) => idle(define, count),
        rss: () => {
          memory();
          return process.memoryUsage.rss();
        },
      },
      stop: async () => {
        await node.stop();
        if (given === undefined) rmSync(folder, { recursive: true, force: true });
      },
    };
  },
};

/** The stream of a hub that collects those of its edges. */
export const collected: object = { sources: [{ edge: '*', stream: 'readings' }] };

async function measured(events: number, work: () => Promise<void>): Promise<StreamResult> {
  const [startedAt, cpu] = [performance.now(), process.cpuUsage()];
  await work();
  const { user, system } = process.cpuUsage(cpu);
  return { events, seconds: (performance.now() - startedAt) / 1000, cpuUs: user + system };
}

/** Device events of a thousand devices. */
async function append(stream: Stream, count: number): Promise<StreamResult> {
  return measured(count, async () => {
    for (let done = 0; done < count; done += inFlight) {
      const length = Math.min(inFlight, count - done);
      await Promise.all(
        Array.from({ length }, async (_, index) => {
          const event = iotEvent((done + index) % poolSize);
          return stream.append(event, { topic: `/device/pump/${((done + index) % 1000).toString()}/report` });
        }),
      );
    }
  });
}

/** Reads everything that is there, decoded. */
async function read(stream: Stream): Promise<StreamResult> {
  let events = 0;
  const result = await measured(0, async () => {
    await new Promise<void>((complete, error) => {
      const next = ({ value }: Event): void => {
        if (!(value as { readonly productId: string }).productId.startsWith('pump')) error(new Error('a wrong event'));
        events += 1;
      };
      stream.read({ untilNow: true }).toObservable().subscribe({ next, error, complete });
    });
  });
  return { ...result, events };
}

/** A new consumer handles this number of events; the time ends when all of them are acknowledged. */
async function consume(stream: Stream, count: number): Promise<StreamResult> {
  const consumer = stream.consumer(`worker-${Date.now().toString()}`);
  let handled = 0;
  return measured(count, async () => {
    let stop: () => Promise<void> = async () => Promise.resolve();
    await new Promise<void>((resolve) => {
      const handle = (): void => {
        handled += 1;
        if (handled === count) resolve();
      };
      stop = consumer.handle(handle, { concurrencyMax: 1000 });
    });
    await stop();
    const { position } = await consumer.info();
    if (handled !== count || position !== count + 1) {
      throw new Error(`${handled.toString()} events were handled, and the position is ${position.toString()}`);
    }
  });
}

/** What streams cost that nobody uses. */
async function idle(
  define: (name: string) => Promise<Stream>,
  count: number,
): Promise<{ readonly bytesEach: number; readonly timers: number }> {
  // What the first stream loads belongs to none of them.
  await define('first');
  const before = [memory(), countTimers()] as const;
  for (let index = 0; index < count; index += 50) {
    await Promise.all(
      Array.from({ length: Math.min(50, count - index) }, async (_, more) =>
        define(`idle-${(index + more).toString()}`),
      ),
    );
  }
  return { bytesEach: (memory() - before[0]) / count, timers: countTimers() - before[1] };
}

function countTimers(): number {
  return process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length;
}

/** Memory of values and buffers, after everything that is not used was freed. */
function memory(): number {
  for (let round = 0; round < 3; round += 1) globalThis.gc?.();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}
