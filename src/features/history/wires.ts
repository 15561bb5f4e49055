import { call, stream } from '../../cluster/rpc/contract.js';
import { ClusterError } from '../../base/errors.js';
import { byMethod, findCapable } from '../../host/capabilities.js';
import { contractOf, defineWire, idempotent, type Wire } from '../../host/operations/wire.js';
import type { DeviceName } from '../devices/api.js';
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
} from './api.js';

/** The input of a method. A caller that acts for a user adds the user's devices and tenant. */
export type Asked<Input> = Omit<Input, 'signal'> & {
  readonly scope?: readonly string[] | undefined;
  readonly tenant?: string | undefined;
};

/** Points to store. */
export interface WriteRequest {
  readonly points: readonly HistoryWrittenPoint[];
  /** Only checks them. */
  readonly dryRun?: boolean;
  /** Stores the right points, and names the wrong ones in the result. */
  readonly skipsFaults?: boolean;
  /** Where they come from, for the audit log. */
  readonly source?: string;
}

/** What a write has done. */
export interface WriteResult {
  /** The number of right points. */
  readonly points: number;
  readonly faults: readonly { readonly index: number; readonly message: string }[];
}

/** The service of every node that has a history and a data folder. */
export const historyService = {
  name: 'scalebus.history',
  version: '1.0.0',
  absent: {
    code: 'not-found',
    text: 'no node keeps a history: start the nodes with --data and --history, or apply a document of the kind history',
  },
  browserMethods: ['query', 'points', 'read', 'entries'],
} as const;

/** The time that a question may take unless its caller says otherwise. */
export const questionMs = 60_000;

/** The time that `compact` and a correction may take. */
export const compactMs = 600_000;

type Points = HistoryPage<HistoryPoint>;

/** The methods of the service. A write may run twice, because a reading replaces itself. */
export const wires = {
  list: defineWire(historyService, 'list', call<Asked<object> | undefined, readonly HistoryInfo[]>(idempotent)),
  query: defineWire(
    historyService,
    'query',
    call<Asked<HistoryQuery & { readonly valuesMax?: number }>, HistoryAnswer>(idempotent),
  ),
  points: defineWire(historyService, 'points', call<Asked<HistorySelection & HistoryPaging>, Points>(idempotent)),
  read: defineWire(historyService, 'read', stream<Asked<HistorySelection>, Points>()),
  entries: defineWire(
    historyService,
    'entries',
    call<Asked<HistoryEntryQuery & HistoryPaging>, HistoryPage<HistoryEntry>>(idempotent),
  ),
  write: defineWire(historyService, 'write', call<Asked<WriteRequest>, WriteResult>(idempotent)),
  remove: defineWire(historyService, 'remove', call<Asked<{ readonly device: DeviceName }>>(idempotent)),
  removeRange: onAbleNodes(
    defineWire(historyService, 'removeRange', call<Asked<HistoryRemovedRange>, HistoryCorrected>()),
  ),
  move: onAbleNodes(defineWire(historyService, 'move', call<Asked<HistoryMove>, HistoryCorrected>())),
  compact: defineWire(historyService, 'compact', call<undefined, readonly string[]>(idempotent)),
};

/** See `historyService`. */
export const historyContract = contractOf(
  historyService,
  Object.values(wires).map((wire) => ({ wire })),
);

/** For a method that nodes of an earlier release lack. */
function onAbleNodes<W extends Wire>(wire: W): W {
  const findAble: Wire['findAble'] = async (_input, instances) => {
    const able = findCapable(await instances(), byMethod(wire.name));
    if (able.length > 0) return able;
    throw new ClusterError('incompatible', 'no node can correct a history: upgrade the nodes first', { ran: false });
  };
  return { ...wire, findAble };
}
