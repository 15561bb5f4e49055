import { type Live, LiveList } from '../../../base/collections/live-list.js';
import { SmallMap } from '../../../base/collections/small-map.js';
import type { KeyState } from '../machine/key-state.js';
import type { KeyOutput } from '../machine/rule-effects.js';
import type { SlotChange } from './rule-role.js';
import type { SeenIds } from './seen-ids.js';
import { UnconfirmedKeys } from './unconfirmed-keys.js';

/** An output whose actions have not ended. */
export interface PendingOutput extends Live<PendingOutput> {
  readonly slot: OwnedSlot;
  readonly key: string;
  /** Later outputs of a slot have higher numbers. */
  readonly number: number;
  readonly id: string;
  /** When this node got it, on the monotonic clock. */
  readonly sinceMs: number;
  /** Its record if the heap has no capacity for it; `undefined` once its actions have begun. */
  output: KeyOutput | Uint8Array | undefined;
  readonly bytes: number;
  /** The heap that it takes while it is decoded. */
  decodedBytes: number;
  hasEnded: boolean;
  /** True if its key has no earlier output with a record. */
  isFirst: boolean;
  /** The next output of its key. */
  next: PendingOutput | undefined;
}

/** What a rule has in memory of a slot, for as long as this node owns it without a break. A node has thousands, and most are empty. */
export class OwnedSlot {
  readonly index: number;
  /** Stands for this object where that must not stay in memory. */
  readonly ownership: symbol = Symbol('ownership');
  /** Calls wait for it, behind one whose events wait for latest values. It never rejects. */
  lastCall: Promise<unknown> | undefined = undefined;
  /** `new`: its records are not read yet. `stale`: its keys must be read again. */
  phase: 'new' | 'stale' | 'loaded' | 'released' = 'new';
  /** The next reading moves its timers by this time. */
  shiftMs: number = 0;
  /** The stored keys that the rule has not taken over yet, each with the time by which its timers move. They are in no count and no list. */
  unread: Map<string, number> | undefined = undefined;
  /** Timers wait until then, so that the events which waited for the slot go first. */
  quietUntilMs: number = 0;
  /** When this node began to read it. It knows the last use of each key that had an event since. */
  ownedMs: number = 0;
  keyCount: number = 0;
  outputCount: number = 0;
  /** The keys that changed since the last write. All others exist only as records. */
  changed: Map<string, KeyState> = new Map();
  readonly unconfirmedKeys: UnconfirmedKeys = new UnconfirmedKeys();
  /** The last use of stored keys, where an event has changed nothing else. It decides which key is forgotten first. */
  readonly usedMs: SmallMap<string, number> = new SmallMap();
  /** The same for questions. It is kept apart because no event counts before the last use of its key, and a question must not delay one. */
  readonly askedMs: SmallMap<string, number> = new SmallMap();
  /** Other changes for the next write. */
  changes: SlotChange[] = [];
  /** The outputs that the confirmation of the next write releases. */
  unconfirmed: PendingOutput[] = [];
  readonly pending: LiveList<PendingOutput> = new LiveList();
  /** The last confirmed one of them for each key. */
  readonly lastOutputs: SmallMap<string, PendingOutput> = new SmallMap();
  /** The keys with an active alarm. */
  readonly alarms: Set<string> = new Set();
  /** The sizes of the records above `smallRecordBytes`. */
  readonly largeKeys: SmallMap<string, number> = new SmallMap();
  /** Made by the first event with an id. */
  seen: SeenIds | undefined = undefined;

  constructor(index: number) {
    this.index = index;
  }

  /** The last use of a key, also by a question, if only this node knows it. `knownMs` is the time in its state or record. */
  findUnwrittenUseMs(key: string, knownMs: number): number | undefined {
    const [usedMs, askedMs] = [this.usedMs.get(key), this.askedMs.get(key)];
    if (usedMs === undefined && askedMs === undefined) return undefined;
    return Math.max(knownMs, usedMs ?? -Infinity, askedMs ?? -Infinity);
  }

  /** The last use of a key, whether it is written or not. */
  findLastUseMs(key: string, knownMs: number): number {
    return this.findUnwrittenUseMs(key, knownMs) ?? knownMs;
  }

  /** True if all its keys have their timers, and `alarms` is complete. */
  get isRead(): boolean {
    return this.phase === 'loaded' && this.unread === undefined;
  }
}
