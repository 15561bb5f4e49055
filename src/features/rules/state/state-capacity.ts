import { shareOfHeap } from '../../../base/heap-table.js';

/** The memory that the state of one rule may take on a node. */
export interface StateCapacity {
  /** The heap for each kind of decoded values: keys, outputs, latest values, and a page of alarms. The rest stays encoded, outside the heap. */
  readonly decodedBytes: number;
  /** For the records of large keys, and again for those of large latest values. */
  readonly largeBytes: number;
}

/** Only their number limits records up to this size, so large values never take the capacity of usual reports. */
export const smallRecordBytes = 2048;

/** A decoded record can be this much larger than its bytes. */
export const decodedFactor = 32;

/** What the operator can do when its capacity is used up. */
export const remedies = {
  keys: 'add a node, or raise keysMax',
  large: 'send smaller values, add a node, or raise --max-old-space-size',
  latest: 'send smaller values, or raise --max-old-space-size',
  tenant: 'raise ruleMax of the tenant',
} as const;

/** A heap of unknown size limits nothing. */
export function heapToCapacity(heapLimitBytes: number = Infinity): StateCapacity {
  return {
    decodedBytes: shareOfHeap('ruleDecoded', heapLimitBytes),
    largeBytes: shareOfHeap('largeRuleRecords', heapLimitBytes),
  };
}
