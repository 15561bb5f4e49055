import { ClusterError, readField } from '../../../base/errors.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';

/**
 * Memory limits for the state of one rule on a node. The rule stores an encoded *record* for each key, such as a
 * device, and for each latest value of a joined topic. A record is *large* if it exceeds `smallRecordBytes`.
 */
export interface StateCapacity {
  /**
   * Heap limit for each kind of decoded value: keys, outputs, latest values, and a page of alarms. Values beyond it
   * stay encoded, outside the heap.
   */
  readonly decodedBytes: number;
  /** Limit for the records of large keys and, separately, for those of large latest values. */
  readonly largeBytes: number;
}

/**
 * Records up to this size are limited only by their number, so that large values never take the capacity of ordinary
 * reports.
 */
export const smallRecordBytes = 2048;

/** Upper estimate of the ratio between the heap size of a decoded record and its encoded size. */
export const decodedFactor = 32;

/** Advice for the operator when a capacity is used up. */
export const remedies = {
  keys: 'add a node, or raise keysMax',
  large: 'send smaller values, add a node, or raise --max-old-space-size',
  latest: 'send smaller values, or raise --max-old-space-size',
  tenant: 'raise ruleMax of the tenant',
} as const;

/** Creates the error for a key that does not fit. `why` continues the words "the rule". */
export function createFullError(
  why: string,
  remedy: string,
  message: string = `the rule ${why}: ${remedy}`,
): ClusterError {
  return new ClusterError('overloaded', message, { details: { why, remedy } });
}

/** Returns the arguments of `createFullError`, or `undefined` for any other error. */
export function findShortage(error: unknown): { readonly why: string; readonly remedy: string } | undefined {
  const details = readField(error, 'details');
  const [why, remedy] = [readField(details, 'why'), readField(details, 'remedy')];
  return typeof why === 'string' && typeof remedy === 'string' ? { why, remedy } : undefined;
}

/** Derives the limits from the heap limit. If that is unknown, there are no limits. */
export function heapToCapacity(heapLimitBytes: number = Infinity): StateCapacity {
  return {
    decodedBytes: shareOfHeap('ruleDecoded', heapLimitBytes),
    largeBytes: shareOfHeap('largeRuleRecords', heapLimitBytes),
  };
}
