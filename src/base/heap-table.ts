/**
 * Every fraction of the heap limit. A share is a ceiling and reserves nothing: it keeps one cause from ending the process. The resident
 * shares fit together, with space for any one burst. All shares at once do not fit, so the heap guard also watches the measured heap.
 * See docs/internals/budgets.md.
 */
import { payloadBytesMax } from './limits.js';

/** One row of `heapTable`. */
export type HeapRow = { readonly share: number; readonly bytesMin?: number; readonly bytesMax?: number } & (
  | { readonly group: 'resident' | 'burst' | 'each' | 'value' | 'outside' }
  /** A part of another row, which adds nothing to a sum. */
  | { readonly within: string }
);

const mebibyte = 1024 * 1024;

/** The rows of one group add up. */
export const heapTable = {
  // Once on a node, and can stay full.
  streamIndexes: { share: 1 / 3, group: 'resident' },
  streamIndexesUnderPressure: { share: 1 / 16, within: 'streamIndexes' },
  streamIndexStep: { share: 1 / 256, bytesMax: mebibyte, within: 'streamIndexes' },
  compiledRules: { share: 1 / 4, group: 'resident' },
  // Half of all, because its old version runs meanwhile.
  oneCompiledRule: { share: 1 / 8, within: 'compiledRules' },
  compiledRulesOfTenant: { share: 1 / 16, within: 'compiledRules' },
  deviceFacts: { share: 1 / 16, group: 'resident' },

  // Once on a node, and empty again when the work is done.
  openRequests: { share: 1 / 4, group: 'burst' },
  openRequestsOfOwner: { share: 1 / 8, within: 'openRequests' },
  lateHandlers: { share: 1 / 4, group: 'burst' },
  lateHandlersOfOwner: { share: 1 / 8, within: 'lateHandlers' },
  longEventsOfEdges: { share: 1 / 4, group: 'burst' },
  allRuleEvents: { share: 1 / 4, bytesMin: 64 * mebibyte, group: 'burst' },
  // Half of all, so a full queue leaves capacity to the others.
  ruleEvents: { share: 1 / 8, bytesMin: 32 * mebibyte, within: 'allRuleEvents' },
  ruleChecks: { share: 1 / 8, group: 'burst' },
  deviceUpdates: { share: 1 / 8, group: 'burst' },
  historyAnswers: { share: 1 / 8, group: 'burst' },
  streamReaders: { share: 1 / 8, group: 'burst' },

  // Once for each history, rule, consumer, edge or tenant, so the sum depends on the installation.
  historyNames: { share: 1 / 8, bytesMin: 8 * mebibyte, bytesMax: 1024 * mebibyte, group: 'each' },
  // Twice during a flush.
  historyUnflushed: { share: 1 / 16, bytesMin: 4 * mebibyte, bytesMax: 256 * mebibyte, group: 'each' },
  // Once each for keys, outputs, latest values and a page of alarms.
  ruleDecoded: { share: 1 / 32, group: 'each' },
  ruleTotal: { share: 1 / 16, group: 'each' },
  ruleTrial: { share: 1 / 32, group: 'each' },
  consumerHandlers: { share: 1 / 8, bytesMin: 32 * mebibyte, group: 'each' },
  edgePositions: { share: 1 / 16, group: 'each' },
  tenantPatterns: { share: 1 / 16, group: 'each' },

  // One value, while it is read, computed or written.
  decodedValue: { share: 1 / 8, bytesMin: 32 * mebibyte, group: 'value' },
  // Its text can take twice its bytes. The largest chunk of a stream always fits.
  accountPayload: { share: 1 / 16, bytesMin: 18 * mebibyte, bytesMax: payloadBytesMax, group: 'value' },
  evaluation: { share: 1 / 4, bytesMin: 64 * mebibyte, group: 'value' },
  yamlDocument: { share: 1 / 4, group: 'value' },
  bytesAsJson: { share: 1 / 2, group: 'value' },

  // Mostly buffers outside the heap. Its limit only stands for the size of the machine.
  jobRuns: { share: 5 / 16, group: 'outside' },
  // Two of the largest answers always fit.
  unreadBytes: { share: 1 / 2, bytesMin: 128 * mebibyte, group: 'outside' },
  // For each rule: once for keys, and once for latest values.
  largeRuleRecords: { share: 1 / 2, group: 'outside' },
} as const satisfies Record<string, HeapRow>;

/** The bytes of a row. For a heap of unknown size, pass 0 to get its minimum, or `Infinity` to get its maximum. */
export function shareOfHeap(name: keyof typeof heapTable, heapLimitBytes: number): number {
  const { share, bytesMin = 0, bytesMax = Infinity }: HeapRow = heapTable[name];
  return Math.min(bytesMax, Math.max(bytesMin, Math.floor(heapLimitBytes * share)));
}

/** The first step of the heap guard, which covers the whole heap and so adds to no sum. From here the largest owners get nothing new. */
export const nearShare = 0.7;
/** From here nobody does. */
export const fullShare = 0.85;
/** V8 collects about halfway to the limit, so from here there is no time to see whether refusals are enough. */
export const urgentShare = 0.9;
/** From here even a strict session drops a message whose publisher cannot be refused any more. The end of the process would lose more. */
export const lastShare = 0.95;
/** A smaller change of the heap may be garbage. */
export const changeShare = 0.01;

/** To refuse a smaller owner would not help the node. */
export function findOwnerBytesMin(heapLimitBytes: number): number {
  return heapLimitBytes * 0.02;
}
