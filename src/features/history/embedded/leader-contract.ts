import { call, defineService, stream } from '../../../cluster/rpc/contract.ts';
import type { CallContext, ServiceHandlers } from '../../../cluster/rpc/service-types.ts';
import { onAbort } from '../../../base/abort-listener.ts';
import { CancelSource, type CancelToken } from '../../../base/cancel.ts';
import type { DiskHeadroom } from '../../../io/storage/disk-watch.ts';
import type { HistoryEntry, HistoryPoint } from '../api.ts';
import type {
  DeviceSummaries,
  StoreCompleteness,
  StoreEntryQuery,
  StoreQuery,
  StoreSelection,
} from '../history-store.ts';
import type { LeaderSupervisor } from './leader-supervisor.ts';
import type { Rewrite } from './rewrite-device.ts';

/** The input of a query, with the completeness that `catchUp` promised for it. */
type Promised<Input> = Input & { readonly promised: StoreCompleteness | undefined };

/**
 * The RPC contract through which nodes reach the leader of an embedded history, the one node that compacts it and
 * serves its queries. Every node that has the history registers it, with `HistoryStreams.id` as the instance id.
 */
export const leaderContract = defineService('scalebus.history-keeper', {
  version: '1.0.0',
  methods: {
    catchUp: call<{ readonly fromMs: number; readonly toMs: number }, StoreCompleteness>({ idempotent: true }),
    compact: call({ idempotent: true }),
    rewrite: call<Rewrite>({ idempotent: true }),
    /** Returns the free space on the called node's own disk, or `undefined` if its storage is not a data directory. */
    readRoom: call<undefined, DiskHeadroom | undefined>({ idempotent: true }),
    /**
     * Reserves memory for the names of new devices before a write, and returns the reason if there is not enough. A
     * node without a running leader accepts all devices.
     */
    expectDevices: call<readonly string[], string | undefined>({ idempotent: true }),
    listDevices: stream<Promised<{ readonly product: string | undefined }>, readonly string[]>(),
    summarize: stream<Promised<StoreQuery>, readonly DeviceSummaries[]>(),
    readPoints: stream<Promised<StoreSelection>, readonly HistoryPoint[]>(),
    readEntries: stream<Promised<StoreEntryQuery>, readonly HistoryEntry[]>(),
  },
});

/** Creates the handlers that expose this node's leader to other nodes. */
export function leaderHandlers(
  supervisor: LeaderSupervisor,
  readHeadroom: () => Promise<DiskHeadroom | undefined>,
): ServiceHandlers<typeof leaderContract.methods> {
  return {
    catchUp: async (range, context) => (await supervisor.find()).catchUp(range, cancelOf(context)),
    compact: async (_input, context) => (await supervisor.find()).compact(cancelOf(context)),
    rewrite: async (rewrite, context) => (await supervisor.find()).rewrite(rewrite, cancelOf(context)),
    readRoom: readHeadroom,
    expectDevices: async (names) => supervisor.leader?.expectDevices(names),
    listDevices: async ({ product, promised }, context) =>
      (await supervisor.find()).listDevices(product, cancelOf(context), promised),
    summarize: async (query, context) =>
      (await supervisor.find()).query(cancelOf(context), query.promised, (reader) => reader.summarize(query)),
    readPoints: async (query, context) =>
      (await supervisor.find()).query(cancelOf(context), query.promised, (reader) => reader.readPoints(query)),
    readEntries: async (query, context) =>
      (await supervisor.find()).query(cancelOf(context), query.promised, (reader) => reader.readEntries(query)),
  };
}

function cancelOf({ signal }: CallContext): CancelToken {
  const source = new CancelSource();
  onAbort(signal, (reason) => source.cancel(reason));
  return source;
}
