/**
 * All memory limits that are fractions (_shares_) of the heap limit, in one table. A share is a ceiling and reserves
 * nothing: it keeps one cause from exhausting the heap.
 *
 * The shares of the group `resident`, plus any one share of the group `burst`, fit into the heap. All shares together
 * do not. So the _heap guard_ also watches the measured heap, and refuses new work at the thresholds at the end of this
 * file. It starts with the _owners_ that hold the most memory. An owner is the login of a client, or its tenant. See
 * docs/internals/budgets.md.
 */

/**
 * One row of `heapTable`. Its limit is `share` times the heap limit, clamped between `bytesMin` and `bytesMax`. The
 * groups are explained in the table.
 */
export type HeapRow = { readonly share: number; readonly bytesMin?: number; readonly bytesMax?: number } & (
  | { readonly group: 'resident' | 'burst' | 'each' | 'value' | 'outside' }
  /** The row is a part of another row, and so adds nothing to a sum. */
  | { readonly within: string }
);

const mebibyte = 1024 * 1024;

/** The shares by name. The rows of one group add up. */
export const heapTable = {
  // Group `resident`: memory that exists once per node, and can stay full.
  //
  // The in-memory indexes of all streams, such as their tables of topics and record ids.
  streamIndexes: { share: 1 / 3, group: 'resident' },
  // The size to which the indexes shrink while the heap is nearly full.
  streamIndexesUnderPressure: { share: 1 / 16, within: 'streamIndexes' },
  // How much is evicted from the indexes at a time.
  streamIndexStep: { share: 1 / 256, bytesMax: mebibyte, within: 'streamIndexes' },
  compiledRules: { share: 1 / 4, group: 'resident' },
  // Half of `compiledRules`, because the old version of a rule keeps running while its new version is compiled.
  oneCompiledRule: { share: 1 / 8, within: 'compiledRules' },
  compiledRulesOfTenant: { share: 1 / 16, within: 'compiledRules' },
  // Cached device attributes, which rules read.
  deviceFacts: { share: 1 / 16, group: 'resident' },

  // Group `burst`: memory that exists once per node, and empties when the work is done.
  //
  // Requests of clients that wait for their responses.
  openRequests: { share: 1 / 4, group: 'burst' },
  openRequestsOfOwner: { share: 1 / 8, within: 'openRequests' },
  // Handlers that are still running although their callers no longer wait.
  lateHandlers: { share: 1 / 4, group: 'burst' },
  lateHandlersOfOwner: { share: 1 / 8, within: 'lateHandlers' },
  // Events that wait to be evaluated by any rule.
  allRuleEvents: { share: 1 / 4, bytesMin: 64 * mebibyte, group: 'burst' },
  // The events that wait for one rule. It is half of `allRuleEvents`, so that one full queue leaves capacity for the
  // other rules.
  ruleEvents: { share: 1 / 8, bytesMin: 32 * mebibyte, within: 'allRuleEvents' },
  // Rules that are compiled only for validation or a dry run.
  ruleChecks: { share: 1 / 8, group: 'burst' },
  // Reported values that wait to be written to the records of their devices.
  deviceUpdates: { share: 1 / 8, group: 'burst' },
  // Results of queries for the stored readings of devices.
  historyAnswers: { share: 1 / 8, group: 'burst' },
  // Decoded records that the readers of streams hold.
  streamReaders: { share: 1 / 8, group: 'burst' },

  // Group `each`: memory that exists once per bus, history, rule, consumer, edge or tenant, so the sum depends on the
  // installation.
  //
  // Events that wait for the handlers of one bus. The queue of one subscription takes at most half of it.
  queuedEvents: { share: 1 / 4, bytesMax: 512 * mebibyte, group: 'each' },
  // The device names of a history, which is a store for the readings of devices.
  historyNames: { share: 1 / 8, bytesMin: 8 * mebibyte, bytesMax: 1024 * mebibyte, group: 'each' },
  // Unflushed readings can take twice this limit while a flush is in progress.
  historyUnflushed: { share: 1 / 16, bytesMin: 4 * mebibyte, bytesMax: 256 * mebibyte, group: 'each' },
  // Applies separately to a rule's decoded keys, outputs, latest values and one page of alarms.
  ruleDecoded: { share: 1 / 32, group: 'each' },
  // The state of a rule's `total`, an aggregate over the latest values of many devices.
  ruleTotal: { share: 1 / 16, group: 'each' },
  // One dry run of a rule.
  ruleTrial: { share: 1 / 32, group: 'each' },
  // Records that the handlers of a stream consumer are processing.
  consumerHandlers: { share: 1 / 8, bytesMin: 32 * mebibyte, group: 'each' },
  // How far this cluster has received each log of an edge.
  edgePositions: { share: 1 / 16, group: 'each' },
  // The topic patterns of a tenant's streams.
  tenantPatterns: { share: 1 / 16, group: 'each' },

  // Group `value`: one value, while it is read, computed or written.
  // The values that one evaluation of a rule's expression holds.
  evaluation: { share: 1 / 4, bytesMin: 64 * mebibyte, group: 'value' },
  yamlDocument: { share: 1 / 4, group: 'value' },

  // Group `outside`: mostly buffers outside the heap. The heap limit only serves as a measure of the machine's size.
  jobRuns: { share: 5 / 16, group: 'outside' },
  // Send buffers of clients that read slowly. The minimum fits two of the largest responses.
  unreadBytes: { share: 1 / 2, bytesMin: 128 * mebibyte, group: 'outside' },
  // The large records of one rule. The limit applies separately to the state of its keys and to its latest values.
  largeRuleRecords: { share: 1 / 2, group: 'outside' },
} as const satisfies Record<string, HeapRow>;

/** The bytes of a row. For a heap of unknown size, pass 0 to get its minimum, or `Infinity` to get its maximum. */
export function shareOfHeap(name: keyof typeof heapTable, heapLimitBytes: number): number {
  const { share, bytesMin = 0, bytesMax = Infinity }: HeapRow = heapTable[name];
  return Math.min(bytesMax, Math.max(bytesMin, Math.floor(heapLimitBytes * share)));
}

/**
 * The first threshold of the heap guard, as a fraction of the whole heap. Above it, new work of the largest owners is
 * refused.
 */
export const nearlyFullShare = 0.7;
/** Heap usage above which new work of all owners is refused. */
export const fullShare = 0.85;
/**
 * Heap usage above which the guard closes connections immediately, instead of first refusing work and waiting for the
 * next full garbage collection to show the effect. V8 runs that collection only about halfway between the current usage
 * and the limit, which would be too late.
 */
export const urgentShare = 0.9;
/**
 * Heap usage above which a crash is imminent, so the guard acts after every full garbage collection. It then even drops
 * acknowledged messages of strict MQTT sessions, which otherwise lose nothing, because a crash would lose more.
 */
export const lastResortShare = 0.95;
/** The smallest significant change of the heap usage. A smaller one may be garbage. */
export const changeShare = 0.01;

/** The guard refuses only owners that hold at least this many bytes. Refusing a smaller one would not help the node. */
export function findOwnerBytesMin(heapLimitBytes: number): number {
  return heapLimitBytes * 0.02;
}
