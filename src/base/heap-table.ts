/**
 * All memory limits that are fractions (_shares_) of the heap limit, in one table. A share is a ceiling and reserves
 * nothing: it keeps one cause from exhausting the heap. The resident shares fit together, with space for any one burst.
 * All shares together do not fit, so the _heap guard_ also watches the measured heap, and refuses new work at the
 * thresholds at the end of this file. An _owner_ is a party to which memory is charged, such as a login. See
 * docs/internals/budgets.md.
 */
import { payloadBytesMax } from './limits.js';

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
  // Resident: exists once per node, and can stay full.
  streamIndexes: { share: 1 / 3, group: 'resident' },
  streamIndexesUnderPressure: { share: 1 / 16, within: 'streamIndexes' },
  streamIndexStep: { share: 1 / 256, bytesMax: mebibyte, within: 'streamIndexes' },
  compiledRules: { share: 1 / 4, group: 'resident' },
  // Half of the total, because the rule's old version runs meanwhile.
  oneCompiledRule: { share: 1 / 8, within: 'compiledRules' },
  compiledRulesOfTenant: { share: 1 / 16, within: 'compiledRules' },
  // Cached device attributes, which rules read.
  deviceFacts: { share: 1 / 16, group: 'resident' },

  // Burst: exists once per node, and empties when the work is done.
  openRequests: { share: 1 / 4, group: 'burst' },
  openRequestsOfOwner: { share: 1 / 8, within: 'openRequests' },
  // Handlers that are still running although their callers no longer wait.
  lateHandlers: { share: 1 / 4, group: 'burst' },
  lateHandlersOfOwner: { share: 1 / 8, within: 'lateHandlers' },
  // Large events that arrive from edges, which are nodes at other sites that send to this cluster.
  longEventsOfEdges: { share: 1 / 4, group: 'burst' },
  allRuleEvents: { share: 1 / 4, bytesMin: 64 * mebibyte, group: 'burst' },
  // Half of the total, so that one full queue leaves capacity for the others.
  ruleEvents: { share: 1 / 8, bytesMin: 32 * mebibyte, within: 'allRuleEvents' },
  ruleChecks: { share: 1 / 8, group: 'burst' },
  deviceUpdates: { share: 1 / 8, group: 'burst' },
  // Results of queries for the stored readings of devices.
  historyAnswers: { share: 1 / 8, group: 'burst' },
  streamReaders: { share: 1 / 8, group: 'burst' },

  // Each: exists once per history, rule, consumer, edge or tenant, so the sum depends on the installation.
  historyNames: { share: 1 / 8, bytesMin: 8 * mebibyte, bytesMax: 1024 * mebibyte, group: 'each' },
  // Unflushed readings can take twice this limit while a flush is in progress.
  historyUnflushed: { share: 1 / 16, bytesMin: 4 * mebibyte, bytesMax: 256 * mebibyte, group: 'each' },
  // Applies separately to a rule's decoded keys, outputs, latest values and one page of alarms.
  ruleDecoded: { share: 1 / 32, group: 'each' },
  ruleTotal: { share: 1 / 16, group: 'each' },
  // One dry run of a rule.
  ruleTrial: { share: 1 / 32, group: 'each' },
  consumerHandlers: { share: 1 / 8, bytesMin: 32 * mebibyte, group: 'each' },
  edgePositions: { share: 1 / 16, group: 'each' },
  tenantPatterns: { share: 1 / 16, group: 'each' },

  // Value: one value, while it is read, computed or written.
  decodedValue: { share: 1 / 8, bytesMin: 32 * mebibyte, group: 'value' },
  // As a string, a payload can take twice its bytes. The minimum fits the largest chunk of a stream.
  accountPayload: { share: 1 / 16, bytesMin: 18 * mebibyte, bytesMax: payloadBytesMax, group: 'value' },
  evaluation: { share: 1 / 4, bytesMin: 64 * mebibyte, group: 'value' },
  yamlDocument: { share: 1 / 4, group: 'value' },
  bytesAsJson: { share: 1 / 2, group: 'value' },

  // Outside: mostly buffers outside the heap. The heap limit only serves as a measure of the machine's size.
  jobRuns: { share: 5 / 16, group: 'outside' },
  // The minimum fits two of the largest responses.
  unreadBytes: { share: 1 / 2, bytesMin: 128 * mebibyte, group: 'outside' },
  // Used per rule: once for keys, and once for latest values.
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
 * Heap usage above which the guard cannot wait to see whether refusing work is enough. V8 runs its next full collection
 * only about halfway between the current usage and the limit.
 */
export const urgentShare = 0.9;
/**
 * Heap usage above which even a strict MQTT session, which otherwise never drops messages, drops one that can no longer
 * be rejected to its publisher. A crash of the process would lose more.
 */
export const lastResortShare = 0.95;
/** The smallest significant change of the heap usage. A smaller one may be garbage. */
export const changeShare = 0.01;

/** The minimum size of an owner that the heap guard refuses. Refusing a smaller one would not help the node. */
export function findOwnerBytesMin(heapLimitBytes: number): number {
  return heapLimitBytes * 0.02;
}
