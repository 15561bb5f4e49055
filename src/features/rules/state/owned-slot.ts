import { type Live, LiveList } from '../../../base/collections/live-list.js';
import { SmallMap } from '../../../base/collections/small-map.js';
import type { KeyState } from '../machine/key-state.js';
import type { KeyOutput } from '../machine/rule-effects.js';
import type { SlotChange } from './rule-role.js';
import type { SeenIds } from './seen-ids.js';
import { UnconfirmedKeys } from './unconfirmed-keys.js';

/** An output in the outbox that is not finished. */
export interface PendingOutput extends Live<PendingOutput> {
  readonly slot: OwnedSlot;
  readonly key: string;
  /** Sequence number within the slot. Later outputs have higher numbers. */
  readonly number: number;
  readonly id: string;
  /** When this node received the output, on the monotonic clock. */
  readonly sinceMs: number;
  /**
   * The output, or its encoded record if the heap has no capacity for it. `undefined` once its actions have started.
   */
  output: KeyOutput | Uint8Array | undefined;
  readonly bytes: number;
  /** Heap that the output uses while it is decoded. */
  decodedBytes: number;
  hasEnded: boolean;
  /** True if no earlier output of the same key is pending. */
  isFirst: boolean;
  /** The next output of the same key. */
  next: PendingOutput | undefined;
}

/**
 * The in-memory state of one slot of a rule, for one uninterrupted period of ownership by this node. A node has
 * thousands, and most are empty.
 */
export class OwnedSlot {
  readonly index: number;
  /** Identifies this period of ownership without keeping the slot object in memory. */
  readonly ownership: symbol = Symbol('ownership');
  /**
   * The last call that is waiting for latest values, or behind such a call. Later calls wait for it, to stay in order.
   * It never rejects.
   */
  lastCall: Promise<unknown> | undefined = undefined;
  /** The loading state. `new`: the records have not been read yet. `stale`: the keys must be read again. */
  phase: 'new' | 'stale' | 'loaded' | 'released' = 'new';
  /** Time by which the next load shifts the timers of the slot. */
  shiftMs: number = 0;
  /**
   * Stored keys that the rule has not loaded yet, each with the time by which to shift its timers. They are not
   * included in any count or list.
   */
  unread: Map<string, number> | undefined = undefined;
  /** Timers wait until this time, so that events that were waiting for the slot run first. */
  quietUntilMs: number = 0;
  /** When this node started loading the slot. It knows the last use of every key that had an event since. */
  ownedMs: number = 0;
  keyCount: number = 0;
  outputCount: number = 0;
  /** The keys that have changed since the last write. All other keys exist only as records. */
  changed: Map<string, KeyState> = new Map();
  readonly unconfirmedKeys: UnconfirmedKeys = new UnconfirmedKeys();
  /**
   * Unwritten last-use times of stored keys for which an event changed nothing else. They decide which key is evicted
   * first.
   */
  readonly usedMs: SmallMap<string, number> = new SmallMap();
  /**
   * Like `usedMs`, for change queries. It is separate because an event never counts before the last use of its key, and
   * a query must not move the time of an event.
   */
  readonly queriedMs: SmallMap<string, number> = new SmallMap();
  /** Changes to other records than keys, for the next write. */
  changes: SlotChange[] = [];
  /** Outputs that may run once the next write is confirmed. */
  unconfirmed: PendingOutput[] = [];
  /** All unfinished outputs of the slot, oldest first. */
  readonly pending: LiveList<PendingOutput> = new LiveList();
  /** By key, the last confirmed output in `pending`. */
  readonly lastOutputs: SmallMap<string, PendingOutput> = new SmallMap();
  /** The keys with an active alarm. */
  readonly alarms: Set<string> = new Set();
  /** By key, the sizes of the records that are larger than `smallRecordBytes`. */
  readonly largeKeys: SmallMap<string, number> = new SmallMap();
  /** Ids of recent events, for deduplication. Created for the first event with an id. */
  seen: SeenIds | undefined = undefined;

  constructor(index: number) {
    this.index = index;
  }

  /**
   * Returns the last use of a key by an event or a query, if that time is only in memory. `knownMs` is the time in its
   * state or record.
   */
  findUnwrittenUseMs(key: string, knownMs: number): number | undefined {
    const [usedMs, askedMs] = [this.usedMs.get(key), this.queriedMs.get(key)];
    if (usedMs === undefined && askedMs === undefined) return undefined;
    return Math.max(knownMs, usedMs ?? -Infinity, askedMs ?? -Infinity);
  }

  /** Returns the last use of a key, whether it is written or not. */
  findLastUseMs(key: string, knownMs: number): number {
    return this.findUnwrittenUseMs(key, knownMs) ?? knownMs;
  }

  /** True if all keys are loaded, so they have their timers and `alarms` is complete. */
  get isRead(): boolean {
    return this.phase === 'loaded' && this.unread === undefined;
  }
}
