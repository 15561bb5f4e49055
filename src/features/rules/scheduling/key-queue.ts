import type { Clock } from '../../../base/clock.ts';
import { BoundedQueue } from '../../../base/collections/bounded-queue.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import { messageToHeapBytes } from '../quota/heap-bytes.ts';
import type { ForwardedEvent } from '../state/event-forwarder.ts';
import type { OwnedSlot } from '../state/owned-slot.ts';
import type { RuleScheduler } from './rule-scheduler.ts';
import { OperatorQueue } from './operator-queue.ts';

export interface KeyQueueDeps {
  readonly clock: Clock;
  readonly monitor: RuleMonitor;
  readonly scheduler?: RuleScheduler | undefined;
  /**
   * Processes an event, and never throws. A slot is a group of keys that moves between nodes as a whole. If `slot` is
   * given, the event is applied to it directly, because the caller is serving a call for that slot or is handing it
   * over. Otherwise this function looks up who owns the key now.
   */
  run(forwarded: ForwardedEvent, slot?: OwnedSlot): void;
  /** Called when `oldestMs` has changed. */
  onOldestChanged(): void;
}

interface Entry {
  readonly forwarded: ForwardedEvent;
  /** True if a flush has already run this entry out of order. */
  hasRun: boolean;
}

/** Once the budget of a turn is used up, an event larger than this waits, even if its rule has never been expensive. */
const smallBytesMax = 4096;

/**
 * Keeps a stateful rule from blocking the event loop on the node that owns its keys (the units of its state, such as
 * devices). Rules may use only a limited amount of CPU, counted in expression steps, per turn of the event loop. A
 * state change cannot be paused or repeated, so the node can only yield between events. Those that arrive when no steps
 * are left wait here. This applies only to rules without a tenant, and to events that need no acknowledgement.
 *
 * Nothing may overtake the queued events of a key. A timer that did so could raise an alarm for silence although a
 * report is waiting, so timers wait for `oldestMs`. An acknowledged event, a user's request or a handover to another
 * node cannot wait, so it first runs the queued events of its keys (`flush`).
 *
 * Each entry is therefore in two queues: that of the rule and that of its key. A flush removes it only from the queue
 * of its key and sets `hasRun`, so that the queue of the rule skips it later.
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
      run: ({ forwarded: taken, hasRun }) => {
        if (!hasRun) this.#runNext(taken.key);
        deps.onOldestChanged();
      },
      // The queue counts a dropped entry as lost unless this returns true, and one that has already run is not lost.
      refuse: ({ hasRun }) => hasRun,
    });
  }

  get size(): number {
    return this.#queue.size;
  }

  /** Arrival time of the oldest queued event, or `Infinity` if there is none. Later timers must wait for that event. */
  get oldestMs(): number {
    return this.#queue.first?.forwarded.takenMs ?? Infinity;
  }

  has(key: string): boolean {
    return this.#byKey.has(key);
  }

  /**
   * True if an event must be passed to `add`. A small event of a rule without long work never waits for other rules.
   */
  mustWait({ event }: ForwardedEvent): boolean {
    const { scheduler } = this.#deps;
    if (this.#queue.size > 0) return true;
    // Once the turn has no steps left, an event waits if it is large or if its rule has had long work before
    // (`isHeavy`).
    return scheduler?.turn.stepsLeft === 0 && (scheduler.isHeavy || messageToHeapBytes(event) > smallBytesMax);
  }

  add(forwarded: ForwardedEvent, bytes: number): void {
    const entry = { forwarded, hasRun: false };
    if (!this.#queue.add(entry, bytes)) return;
    const entries = this.#byKey.get(forwarded.key) ?? new BoundedQueue<Entry>(2 ** 30);
    this.#byKey.set(forwarded.key, entries);
    entries.push(entry);
  }

  /** Runs the queued events of a key immediately. */
  flush(key: string, slot?: OwnedSlot): void {
    while (this.has(key)) this.#runNext(key, slot);
  }

  /** Runs the queued events of a key until the rule must yield. */
  flushUntilYield(key: string, slot: OwnedSlot): void {
    while (this.has(key) && this.#deps.scheduler?.mustYield !== true) this.#runNext(key, slot);
  }

  /** Immediately runs the queued events of all keys that match `matchesKey`. */
  flushAll(matchesKey: (key: string) => boolean, slot: OwnedSlot): void {
    for (const key of this.#byKey.keys()) if (matchesKey(key)) this.flush(key, slot);
  }

  /** Drops all events, and counts them as lost. */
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
    this.#deps.run(entry.forwarded, slot);
  }
}
