import type { Clock } from '../../../base/clock.js';
import { BoundedQueue } from '../../../base/collections/bounded-queue.js';
import type { RuleMonitor } from '../rule-monitor.js';
import { messageToHeapBytes } from '../quota/heap-bytes.js';
import type { ForwardedEvent } from '../state/event-forwarder.js';
import type { OwnedSlot } from '../state/owned-slot.js';
import type { RuleScheduler } from './rule-scheduler.js';
import { OperatorQueue } from './operator-queue.js';

/** What the queue of a rule with state needs. */
export interface KeyQueueDeps {
  readonly clock: Clock;
  readonly monitor: RuleMonitor;
  readonly scheduler?: RuleScheduler | undefined;
  /** It never throws. It gets a slot during a call or a handover, when the slot may be changed also if it does not serve. */
  run(taken: ForwardedEvent, slot?: OwnedSlot): void;
  /** `oldestMs` has changed. */
  moved(): void;
}

interface Entry {
  readonly taken: ForwardedEvent;
  /** True for an entry that a flush has run ahead of its turn. */
  hasRun: boolean;
}

/** A larger event waits even if its rule has had no long work yet. From e67d442f0, which records no measurement for the value. */
const smallBytesMax = 4096;

/**
 * The plain events of an operator's stateful rule that have reached the owner of their key in a turn without steps left. It is stage 7 in the
 * comment of `RunningRule`. A change of state cannot pause or be repeated, so the node can only yield between events.
 *
 * Nothing else for a key may overtake its waiting events, or the result could be a false alarm, or an event in the wrong window. Timers can wait,
 * and do so by `oldestMs`. An acknowledged event, a request or a handover cannot, so it first flushes the events of its keys.
 *
 * That is why each entry is in two queues: that of the rule, and that of its key. It is waiting, or it has run in a flush. Then it has left only
 * the queue of its key, and the queue of the rule skips it later.
 */
export class KeyQueue {
  readonly #deps: KeyQueueDeps;
  readonly #queue: OperatorQueue<Entry>;
  readonly #byKey = new Map<string, BoundedQueue<Entry>>();

  constructor(deps: KeyQueueDeps) {
    this.#deps = deps;
    this.#queue = new OperatorQueue({
      ...deps,
      isBlocked: () => false,
      run: ({ taken, hasRun }) => {
        if (!hasRun) this.#runNext(taken.key);
        deps.moved();
      },
      refuse: ({ hasRun }) => hasRun,
    });
  }

  get size(): number {
    return this.#queue.size;
  }

  /** When the first event came; `Infinity` without one. Later timers must wait for it. */
  get oldestMs(): number {
    return this.#queue.first?.taken.takenMs ?? Infinity;
  }

  has(key: string): boolean {
    return this.#byKey.has(key);
  }

  /** True if an event must be given to `add`. A small event of a rule without long work never waits for other rules. */
  mustWait({ event }: ForwardedEvent): boolean {
    const { scheduler } = this.#deps;
    if (this.#queue.size > 0) return true;
    return scheduler?.turn.stepsLeft === 0 && (scheduler.isHeavy || messageToHeapBytes(event) > smallBytesMax);
  }

  add(taken: ForwardedEvent, bytes: number): void {
    const entry = { taken, hasRun: false };
    if (!this.#queue.add(entry, bytes)) return;
    const entries = this.#byKey.get(taken.key) ?? new BoundedQueue<Entry>(2 ** 30);
    this.#byKey.set(taken.key, entries);
    entries.push(entry);
  }

  /** Runs the events of a key now. */
  flush(key: string, slot?: OwnedSlot): void {
    while (this.has(key)) this.#runNext(key, slot);
  }

  /** The same until the rule must yield. */
  flushUntilYield(key: string, slot: OwnedSlot): void {
    while (this.has(key) && this.#deps.scheduler?.mustYield !== true) this.#runNext(key, slot);
  }

  /** Runs the events of all keys that pass this test now. */
  flushAll(isChosen: (key: string) => boolean, slot: OwnedSlot): void {
    for (const key of this.#byKey.keys()) if (isChosen(key)) this.flush(key, slot);
  }

  /** Gives up all events, and counts them as lost. */
  drop(): void {
    this.#queue.drop();
    this.#byKey.clear();
  }

  #runNext(key: string, slot?: OwnedSlot): void {
    const entries = this.#byKey.get(key);
    const entry = entries?.shift();
    if (entries?.size === 0) this.#byKey.delete(key);
    if (entry === undefined) return;
    entry.hasRun = true;
    this.#deps.run(entry.taken, slot);
  }
}
