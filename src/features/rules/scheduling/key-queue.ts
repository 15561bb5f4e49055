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
  /** An event that was taken ahead of its turn keeps its place until then. */
  isTaken: boolean;
}

/** A larger event waits also in a rule that has had no long work yet. */
const smallBytesMax = 4096;

/** The events of a rule of the operator that wait for steps at the owner of their keys. Nothing else for a key may overtake them. */
export class KeyQueue {
  readonly #deps: KeyQueueDeps;
  readonly #queue: OperatorQueue<Entry>;
  readonly #byKey = new Map<string, BoundedQueue<Entry>>();

  constructor(deps: KeyQueueDeps) {
    this.#deps = deps;
    this.#queue = new OperatorQueue({
      ...deps,
      isBlocked: () => false,
      run: ({ taken, isTaken }) => {
        if (!isTaken) this.#takeNext(taken.key);
        deps.moved();
      },
      refuse: ({ isTaken }) => isTaken,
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
    const entry = { taken, isTaken: false };
    if (!this.#queue.add(entry, bytes)) return;
    const entries = this.#byKey.get(taken.key) ?? new BoundedQueue<Entry>(2 ** 30);
    this.#byKey.set(taken.key, entries);
    entries.push(entry);
  }

  /** Takes the events of a key now. */
  take(key: string, slot?: OwnedSlot): void {
    while (this.has(key)) this.#takeNext(key, slot);
  }

  /** The same until the rule must yield. */
  takeSome(key: string, slot: OwnedSlot): void {
    while (this.has(key) && this.#deps.scheduler?.mustYield !== true) this.#takeNext(key, slot);
  }

  /** Takes the events of all keys that pass this test now. */
  takeAll(isChosen: (key: string) => boolean, slot: OwnedSlot): void {
    for (const key of this.#byKey.keys()) if (isChosen(key)) this.take(key, slot);
  }

  /** Gives up all events, and counts them as lost. */
  drop(): void {
    this.#queue.drop();
    this.#byKey.clear();
  }

  #takeNext(key: string, slot?: OwnedSlot): void {
    const entries = this.#byKey.get(key);
    const entry = entries?.shift();
    if (entries?.size === 0) this.#byKey.delete(key);
    if (entry === undefined) return;
    entry.isTaken = true;
    this.#deps.run(entry.taken, slot);
  }
}
