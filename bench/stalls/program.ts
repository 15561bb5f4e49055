/** What a program serves on the node, for the cases that try to fill its heap. */
import { setTimeout as pause } from 'node:timers/promises';
import { call, type ClusterNode, defineService, oneWay, stream } from '../../src/index.ts';
import { countParts } from './count-parts.ts';

export const programService = defineService('program', {
  version: '1.0.0',
  methods: {
    slow: call<unknown, number>(),
    tell: oneWay<unknown>(),
    fill: call<{ readonly stream: string; readonly records: number; readonly objects: number }>(),
    read: stream<string>(),
    consume: call<{ readonly stream: string }, number>(),
  },
});

/** Longer than a case. */
const slowMs = 120_000;

/** Like most handlers, it does not look at its signal, and needs its input to the end. */
async function work(input: unknown, stopping: AbortSignal): Promise<number> {
  await pause(slowMs, undefined, { signal: stopping });
  return countParts(input);
}

/** Only a second node serves it, so the first one must pass values on. */
const counterService = defineService('counter', {
  version: '1.0.0',
  methods: {
    count: call<unknown, number>(),
    fetch: call<void, number>(),
    echo: call<unknown, unknown>(),
    list: stream<unknown>(),
    relay: call<unknown, unknown>(),
  },
});

export function startProgram(node: ClusterNode, isSecond: boolean, stopping: AbortSignal): void {
  const lengthOf = (value: unknown): number => (Array.isArray(value) ? value.length : 0);
  if (isSecond) {
    node.bus.respond('/count', ({ value }) => lengthOf(value));
    node.bus.respond('/echo', ({ value }) => value);
    const fetch = async (): Promise<unknown> => (await node.bus.request('/hall/give', 0, { timeoutMs: slowMs })).value;
    node.rpc.register(counterService, {
      count: lengthOf,
      fetch: async () => lengthOf(await fetch()),
      echo: (input) => input,
      list: (input) => [countParts(input)],
      relay: fetch,
    });
  } else {
    node.bus.subscribe('/hall/repeat/{name}', ({ captures, value }) =>
      node.bus.publish(`/hall/repeated/${captures['name']}`, value),
    );
  }
  node.bus.respond('/slow', ({ value }) => work(value, stopping));
  node.rpc.register(programService, {
    slow: (input) => work(input, stopping),
    tell: async (input) => {
      await work(input, stopping);
    },
    fill: async ({ stream: name, records, objects }) => {
      const kept = await node.streams.define(name, {});
      const value = Array.from({ length: objects }, () => ({}));
      for (let count = 0; count < records; count += 1) await kept.append(value);
    },
    consume: async ({ stream: name }) => {
      for await (const delivery of (await node.streams.open(name)).consumer('bench')) return delivery.attempt;
      return 0;
    },
    async *read(name, { signal }) {
      yield* (await node.streams.open(name)).read({ signal });
    },
  });
}
