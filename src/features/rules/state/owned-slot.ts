import { type Live, LiveList } from '../../../base/collections/live-list.ts';
import { SmallMap } from '../../../base/collections/small-map.ts';
import type { AlarmTrend } from '../machine/alarm-trend.ts';
import type { KeyState } from '../machine/key-state.ts';
import type { KeyOutput } from '../machine/rule-effects.ts';
import type { SlotChange } from './rule-role.ts';
import type { SeenIds } from './seen-ids.ts';
import { UnconfirmedKeys } from './unconfirmed-keys.ts';

/** An output, such as a raised alarm, that is in the rule's outbox because its actions have not finished. */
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
  /** True once its own actions have completed. It stays pending until the earlier outputs of its key have ended too. */
  hasEnded: boolean;
  /** True if no earlier output of the same key is pending. */
  isFirst: boolean;
  /** The next output of the same key. */
  next: PendingOutput | undefined;
}

/**
 * What this node keeps in memory for one slot of a stateful rule, during one uninterrupted period of ownership. The
 * rule has one state per *key*, such as a device, and a *slot* is a group of keys that moves between nodes as a whole.
 * The states themselves are stored as replicated *records*.
 *
 * `KeyedRule` creates the object when the slot arrives, and `RuleState`, `KeyStore` and `Outbox` share its fields. A
 * node has thousands, and most are empty.
 */
export class OwnedSlot {
  readonly index: number;
  /** Identifies this period of ownership without keeping the slot object in memory. */
  readonly ownership: symbol = Symbol('ownership');
  /**
   * Keeps the calls for this slot in order. A call may have to wait until the latest values of a device have been read,
   * and later calls must then wait too. This is the last of those waiting calls. It never rejects.
   */
  lastCall: Promise<unknown> | undefined = undefined;
  /**
   * The loading state. `new`: the records have not been read yet. `stale`: the keys must be read again. `loaded`: the
   * slot accepts events. `released`: this node no longer owns it.
   */
  phase: 'new' | 'stale' | 'loaded' | 'released' = 'new';
  /**
   * The duration by which the next load postpones the timers of the slot, after a pause of the rule or a clock jump.
   */
  shiftMs: number = 0;
  /**
   * Stored keys that the rule has not loaded yet, each with the time by which to shift its timers. They are not
   * included in any count or list.
   */
  unread: Map<string, number> | undefined = undefined;
  /** Timers wait until this time, so that events that were waiting for the slot run first. */
  quietUntilMs: number = 0;
  /**
   * When this node took over the slot. For any key with an event since then, it knows the exact time of the last one.
   */
  ownedMs: number = 0;
  keyCount: number = 0;
  /** The `number` of the next output. */
  outputCount: number = 0;
  /** The keys that have changed since the last write. All other keys exist only as records. */
  changed: Map<string, KeyState> = new Map();
  /** The keys whose last write the replicas have not confirmed yet. */
  readonly unconfirmedKeys: UnconfirmedKeys = new UnconfirmedKeys();
  /**
   * By key, the time of its last event, if that event changed nothing else and so was not written. These times decide
   * which key is evicted first.
   */
  readonly usedMs: SmallMap<string, number> = new SmallMap();
  /**
   * Like `usedMs`, for events that were only checked by a read-only query, which found that they change nothing. It is
   * separate because an event is never processed at a time before `usedMs`, and a query must not have that effect.
   */
  readonly queriedMs: SmallMap<string, number> = new SmallMap();
  /**
   * By key, the trend of its active alarm, if that is newer than the record. It is written with the next change of the
   * key, and before a handover.
   */
  readonly trends: SmallMap<string, AlarmTrend> = new SmallMap();
  /** Changes for the next write to records that are not the state of a key: outputs, latest values and event ids. */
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
  /** Keys that have events in the overflow of the rule. See `OverflowKeys`. */
  overflowKeys: Set<string> | undefined = undefined;
  /** True if no other key of this slot has events there. */
  knowsOverflowKeys: boolean = false;

  constructor(index: number) {
    this.index = index;
  }

  /**
   * Returns the last use of a key by an event or a query, if that time is only in memory. `knownMs` is the time in its
   * state or record.
   */
  findUnwrittenUseMs(key: string, knownMs: number): number | undefined {
    const [usedMs, queriedMs] = [this.usedMs.get(key), this.queriedMs.get(key)];
    if (usedMs === undefined && queriedMs === undefined) return undefined;
    return Math.max(knownMs, usedMs ?? -Infinity, queriedMs ?? -Infinity);
  }

  /** Returns the last use of a key, whether it is written or not. */
  findLastUseMs(key: string, knownMs: number): number {
    return this.findUnwrittenUseMs(key, knownMs) ?? knownMs;
  }

  /** Gives a state that was decoded from its record the newer trend of its alarm, if there is one. */
  restoreTrend(state: KeyState): void {
    const trend = this.trends.size === 0 ? undefined : this.trends.get(state.key);
    if (trend !== undefined && trend.raisedMs === state.alarm?.raisedMs) state.trend = trend;
  }

  /** True if all keys are loaded, so they have their timers and `alarms` is complete. */
  get isRead(): boolean {
    return this.phase === 'loaded' && this.unread === undefined;
  }
}
