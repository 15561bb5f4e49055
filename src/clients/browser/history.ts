import { toSentTime } from '../../features/history/api/sent-times.ts';
import { defineService, call, stream } from '../../cluster/rpc/contract.ts';
import type {
  HistoryAnswer,
  HistoryEntry,
  HistoryPage,
  HistoryPoint,
  HistoryRange,
} from '../../features/history/api.ts';
import type { BrowserCallOptions, BrowserClient } from './client-types.ts';

const timeoutMs = 60_000;

/**
 * Creates `client.history`, with which a page queries the stored readings and events of devices. It calls the built-in
 * service `scalebus.history`.
 */
export function createHistory(client: Pick<BrowserClient, 'service'>): BrowserClient['history'] {
  const service = client.service(
    defineService('scalebus.history', {
      version: '1.0.0',
      methods: {
        query: call<object, HistoryAnswer>(),
        points: call<object, HistoryPage<HistoryPoint>>(),
        read: stream<object, HistoryPage<HistoryPoint>>(),
        entries: call<object, HistoryPage<HistoryEntry>>(),
      },
    }),
  );
  return {
    query: async (query) => service.query(...toCallArguments(query, { timeoutMs })),
    points: async (query) => service.points(...toCallArguments(query, { timeoutMs })),
    entries: async (query) => service.entries(...toCallArguments(query, { timeoutMs })),
    async *read(query) {
      for await (const { items } of service.read(...toCallArguments(query, {}))) yield* items;
    },
  };
}

function toCallArguments(
  { signal, ...input }: HistoryRange,
  options: BrowserCallOptions,
): [object, BrowserCallOptions] {
  // Of the other fields, `toSentTime` changes none.
  const sent = Object.fromEntries(Object.entries(input).map(([name, value]) => [name, toSentTime(value)]));
  return [sent, signal === undefined ? options : { ...options, signal }];
}
