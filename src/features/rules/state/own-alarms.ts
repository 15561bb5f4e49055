import { toHeapBytes } from '../../../base/heap-bytes.ts';
import type { Alarm } from '../api/rule-state.ts';
import type { OwnedSlot } from './owned-slot.ts';

/**
 * One page of the active alarms of one rule on one node. The alarms of a rule are spread over the nodes in *slots*,
 * groups of keys that each have one owner, so a list for the whole cluster merges the pages of all nodes.
 */
export interface OwnAlarms {
  readonly rule: string;
  readonly alarms: readonly Alarm[];
  /** Total number of slots of the rule, on all nodes. */
  readonly slots: number;
  /** The slots that this node serves, each with the number of its active alarms. */
  readonly served: readonly (readonly [slot: number, count: number])[];
  /**
   * True if alarms may be missing, because reports still wait in the rule's backlog or the data of a slot is
   * incomplete.
   */
  readonly partial: boolean;
  /** True if a slot of this rule never has two owners, even in a partition. */
  readonly isStrict: boolean;
  /** True if the page was truncated because of its size. Its last alarm only indicates that another page follows. */
  readonly isCut?: true;
}

/** Tracks the heap size of one page of alarms. */
export class PageSize {
  #bytes = 0;

  /** Returns false if the page was already full before this alarm. */
  add(alarm: Alarm, bytesMax: number): boolean {
    if (this.#bytes > bytesMax) return false;
    this.#bytes += toHeapBytes(alarm.value);
    return true;
  }
}

/**
 * Returns the first `limit` keys with an active alarm that sort after `afterKey`. Once a page is full, it skips keys
 * beyond its end, so it sorts few keys however many alarms there are.
 */
export function firstKeys(slots: readonly OwnedSlot[], afterKey: string, limit: number): string[] {
  let keys: string[] = [];
  let pageEndKey: string | undefined;
  for (const { alarms } of slots) {
    for (const key of alarms) if (key > afterKey && (pageEndKey === undefined || key < pageEndKey)) keys.push(key);
    keys = keys.toSorted().slice(0, limit);
    if (keys.length === limit) pageEndKey = keys.at(-1);
  }
  return keys;
}
