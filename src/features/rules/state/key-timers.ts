import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { quotaRetryMs } from '../../../expression/budget.ts';
import type { KeyQueue } from '../scheduling/key-queue.ts';
import { keyCostBytes } from '../scheduling/node-turn.ts';
import type { RuleScheduler } from '../scheduling/rule-scheduler.ts';
import { delayedWaitMsMax } from './backlog-outputs.ts';
import type { KeyStore, KeyStoreDeps } from './key-store.ts';
import type { Outbox } from './outbox.ts';

export interface KeyTimersDeps extends Pick<KeyStoreDeps, 'placed' | 'slots' | 'quota'> {
  readonly store: KeyStore;
  readonly outbox: Pick<Outbox, 'fill' | 'isTenantFull'>;
  /**
   * `scheduler` and `queue` are set only for a rule without a tenant. `queue` has the events that wait for CPU budget.
   */
  readonly scheduler?: RuleScheduler | undefined;
  readonly queue?: Pick<KeyQueue, 'oldestMs'> | undefined;
  isPaused(): boolean;
  /** Called after a timer has changed its key. */
  changed(nowMs: number): void;
}

/** Delay of a slot's timers after the slot starts serving, so that events that were waiting for it run first. */
export const timerGraceMs = 100;
/**
 * Timers that have waited this long for budget steps run anyway, until one of them is expensive enough to draw on the
 * budget that all rules share.
 */
const yieldMsMax = 100;
/** Number of keys whose timers can wait for delayed events. Beyond it, the earliest ones stop waiting. */
const delayedKeysMax = 100_000;
/** How long the timers of a key wait for a report that an edge has announced. A slow line can need minutes for it. */
const announcedWaitMs = 300_000;

/**
 * Fires the timers of a stateful rule, such as the end of a window or the time after which a device counts as silent.
 * Each timer belongs to a *key*, the unit for which the rule keeps state, and keys are owned by a node in groups called
 * *slots*. `RuleState` calls `fireDue` at `nextMs`.
 *
 * A due timer is postponed while its slot is not being served, while the outbox of pending actions is half full, or
 * while the CPU budget, counted in *steps* of the expression evaluator, is used up.
 */
export class KeyTimers {
  readonly #deps: KeyTimersDeps;
  /** Since when a timer has been waiting for budget steps, or `Infinity` if none is. */
  #waitingSinceMs = Infinity;
  /** True if the last call of `fireDue` used up its byte limit. */
  #isBehind = false;
  /** The keys whose last event was delayed, each with the time until which its timers wait for more. */
  #delayedUntilMs: BoundedMap<string, number> | undefined;

  constructor(deps: KeyTimersDeps) {
    this.#deps = deps;
  }

  /**
   * When to call `fireDue`, or `Infinity` if no timer can fire. It is also `Infinity` after a call that used up its
   * byte limit, because `NodeTurn.readDue` then makes the next call.
   */
  get nextMs(): number {
    return this.#isBehind ? Infinity : this.#findDueMs();
  }

  /**
   * Holds the timers of a key that has got an event from the past, `eventMs`. They may be overdue by the clock, while an
   * event that cancels them is still on its way. That event fires those that were due before it. The wait is no longer
   * than the delay, unless the edge has announced such an event (`isNextAnnounced`).
   */
  awaitDelayedEvents(key: string, eventMs: number, nowMs: number, isNextAnnounced: boolean): void {
    const waitMs = isNextAnnounced ? announcedWaitMs : Math.min(nowMs - eventMs, delayedWaitMsMax);
    this.#delayedUntilMs ??= new BoundedMap(delayedKeysMax);
    this.#delayedUntilMs.set(key, nowMs + waitMs);
  }

  /** True from a delayed event of a key until `endDelay`, or until the timers that waited for more have fired. */
  isDelayed(key: string, nowMs: number): boolean {
    return nowMs < (this.#delayedUntilMs?.get(key) ?? -Infinity) + 2 * delayedWaitMsMax;
  }

  /** Call it after an event that has arrived on time, because no older one follows it. */
  endDelay(key: string): void {
    this.#delayedUntilMs?.delete(key);
  }

  /** Fires the timers that are due at `nowMs`, until about `bytesMax` of records are read. Returns the bytes read. */
  fireDue(nowMs: number, bytesMax: number): number {
    const { store, scheduler } = this.#deps;
    // Defined if the timers have waited for `yieldMsMax`. They then run without waiting, until the rule's `sharedSteps`
    // differs from this value, which means that one of them was expensive.
    const sharedStepsAtOverride = nowMs - this.#waitingSinceMs >= yieldMsMax ? scheduler?.sharedSteps : undefined;
    if (sharedStepsAtOverride !== undefined && bytesMax > 0) this.#waitingSinceMs = Infinity;
    let bytes = 0;
    while (bytes < bytesMax && this.#findDueMs() <= nowMs) {
      const { readBytes } = store;
      this.#wakeKey(store.wakes.take(), nowMs, sharedStepsAtOverride !== scheduler?.sharedSteps);
      bytes += keyCostBytes + store.readBytes - readBytes;
    }
    this.#isBehind = bytes >= bytesMax;
    return bytes;
  }

  /**
   * Fires or postpones the timer of a key. If `mayYield` is false, it does not wait for the budget that the rules of
   * the node share.
   */
  #wakeKey(key: string, nowMs: number, mayYield: boolean): void {
    const { store, placed, slots, scheduler } = this.#deps;
    const slot = slots.get(placed.slotOf(key));
    if (slot?.phase !== 'loaded') return;
    if (!placed.isServing(slot.index) || placed.isBehind?.(slot.index) === true) {
      // The slot may resume serving just before the next check. Events that waited for it must still run first.
      slot.quietUntilMs = nowMs + 1.5 * timerGraceMs;
      store.wakes.add(key, nowMs + timerGraceMs / 2);
      return;
    }
    if (nowMs < slot.quietUntilMs) {
      store.wakes.add(key, slot.quietUntilMs);
      return;
    }
    const waitMs = this.#findDelayedWaitMs(key, nowMs) ?? this.#findWaitMs(nowMs, mayYield);
    if (waitMs > 0) {
      store.wakes.add(key, nowMs + waitMs);
      return;
    }
    const state = store.find(slot, key);
    // Entries of the timer queue are never cancelled, so this one may be stale.
    if (state?.wakeMs === undefined || state.wakeMs > nowMs) return;
    state.wakeMs = undefined;
    scheduler?.open();
    store.machine.advance(state, Math.min(nowMs, this.#oldestEventMs()));
    scheduler?.close();
    store.save(slot, state);
    this.#deps.changed(nowMs);
  }

  /** Returns when to check again if the timers of a key must still wait. The next event can shorten a long wait. */
  #findDelayedWaitMs(key: string, nowMs: number): number | undefined {
    const waitMs = (this.#delayedUntilMs?.get(key) ?? nowMs) - nowMs;
    // The second condition keeps a clock that was set back from prolonging the wait.
    return waitMs > 0 && waitMs <= announcedWaitMs ? Math.min(waitMs, delayedWaitMsMax) : undefined;
  }

  /** Returns how long a timer must wait for budget steps or outbox capacity. */
  #findWaitMs(nowMs: number, mayYield: boolean): number {
    const { quota, scheduler, outbox } = this.#deps;
    if (quota !== undefined) return quota.budget.isLowFor('work') || outbox.isTenantFull(0.5) ? quotaRetryMs : 0;
    if (!mayYield || scheduler?.mustYield !== true) return 0;
    this.#waitingSinceMs = Math.min(this.#waitingSinceMs, nowMs);
    // Try again in a later turn of the event loop.
    return 1;
  }

  #oldestEventMs(): number {
    return this.#deps.queue?.oldestMs ?? Infinity;
  }

  /**
   * Returns when the next timer may fire. Timers use at most half of the outbox, so that events still fit. They also
   * wait for earlier events, which may cancel them.
   */
  #findDueMs(): number {
    const { store, outbox } = this.#deps;
    const { nextMs } = store.wakes;
    return this.#deps.isPaused() || outbox.fill >= 0.5 || nextMs > this.#oldestEventMs() ? Infinity : nextMs;
  }
}
