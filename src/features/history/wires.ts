/**
 * The RPC contract of the history service, through which programs, the CLI and the console query and correct the stored
 * data of devices. A *wire* is the typed descriptor of one method. A *point* has the values of one device at one time.
 */
import { call, stream } from '../../cluster/rpc/contract.ts';
import { contractOf, defineWire, idempotent } from '../../host/operations/wire.ts';
import type { DeviceName } from '../devices/api.ts';
import type {
  HistoryAnswer,
  HistoryCorrected,
  HistoryEntry,
  HistoryEntryQuery,
  HistoryInfo,
  HistoryMove,
  HistoryPage,
  HistoryPaging,
  HistoryPoint,
  HistoryQuery,
  HistoryRemovedRange,
  HistorySelection,
  HistoryWrittenPoint,
} from './api.ts';

/**
 * The input of a method as it is sent. A caller that acts for a user adds the devices that the user may access
 * (`scope`) and the user's tenant.
 */
export type ScopedInput<Input> = Omit<Input, 'signal'> & {
  readonly scope?: readonly string[] | undefined;
  readonly tenant?: string | undefined;
};

export interface WriteRequest {
  readonly points: readonly HistoryWrittenPoint[];
  /** Validates the points without storing them. */
  readonly dryRun?: boolean;
  /** Stores the valid points and lists the invalid ones in the result, instead of rejecting the request. */
  readonly skipsFaults?: boolean;
  /** Origin of the points, such as a file name, for the audit log. */
  readonly source?: string;
}

export interface WriteResult {
  /** Number of valid points. */
  readonly points: number;
  readonly faults: readonly { readonly index: number; readonly message: string }[];
}

/** The RPC service of every node that has a history and a data directory. */
export const historyService = {
  name: 'scalebus.history',
  version: '1.0.0',
  absent: {
    code: 'not-found',
    text: 'no node keeps a history: start the nodes with --data and --history, or apply a document of the kind history',
  },
  browserMethods: ['query', 'points', 'read', 'entries'],
} as const;

/** Default timeout of a query. */
export const queryTimeoutMs = 60_000;

/** Timeout of `compact` and of corrections (`removeRange` and `move`). */
export const compactTimeoutMs = 600_000;

type Points = HistoryPage<HistoryPoint>;

/**
 * The methods of the service. `write` is idempotent because a reading replaces any with the same device, property and
 * time.
 */
export const wires = {
  list: defineWire(historyService, 'list', call<ScopedInput<object> | undefined, readonly HistoryInfo[]>(idempotent)),
  query: defineWire(
    historyService,
    'query',
    call<ScopedInput<HistoryQuery & { readonly valuesMax?: number }>, HistoryAnswer>(idempotent),
  ),
  points: defineWire(historyService, 'points', call<ScopedInput<HistorySelection & HistoryPaging>, Points>(idempotent)),
  read: defineWire(historyService, 'read', stream<ScopedInput<HistorySelection>, Points>()),
  entries: defineWire(
    historyService,
    'entries',
    call<ScopedInput<HistoryEntryQuery & HistoryPaging>, HistoryPage<HistoryEntry>>(idempotent),
  ),
  write: defineWire(historyService, 'write', call<ScopedInput<WriteRequest>, WriteResult>(idempotent)),
  remove: defineWire(historyService, 'remove', call<ScopedInput<{ readonly device: DeviceName }>>(idempotent)),
  removeRange: defineWire(historyService, 'removeRange', call<ScopedInput<HistoryRemovedRange>, HistoryCorrected>()),
  move: defineWire(historyService, 'move', call<ScopedInput<HistoryMove>, HistoryCorrected>()),
  compact: defineWire(historyService, 'compact', call<undefined, readonly string[]>(idempotent)),
};

export const historyContract = contractOf(
  historyService,
  Object.values(wires).map((wire) => ({ wire })),
);
