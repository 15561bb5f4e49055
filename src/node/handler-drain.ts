import type { BusDrain } from '../cluster/bus/cluster/bus-drain.ts';
import type { CallDrain, DrainedCall, OpenStream } from '../cluster/rpc/serving/call-drain.ts';
import { after, type Clock } from '../base/clock.ts';
import { Listeners, type Unlisten } from '../base/listeners.ts';
import type { Logger } from '../base/logger.ts';
import { every } from '../base/time/every.ts';
import { endsInTime, waitUntil } from '../base/time/waiting.ts';
import { consumersOf, type RunningConsumers } from '../host/running-consumers.ts';
import { type RunningParts, withdrawMsMax } from './assemble.ts';
import { findWaiters } from './find-waiters.ts';
import type { ResolvedCoreOptions } from './options/core-options.ts';
import { StreamDrain } from './stream-drain.ts';

/**
 * Maximum time that a stop waits for work that may never end: a held lock, the cleanup of a stream's producer, and
 * an idle stream.
 */
const graceMsMax = 3000;

/**
 * Interval of the check for idle streams. Streams only count their items, because reading the clock for each item would
 * slow them down.
 */
const idleCheckMs = 100;

const isRemote = ({ isLocal }: OpenStream): boolean => !isLocal;
const isAny = (): boolean => true;

/**
 * The node's built-in subsystems that run application handlers. `drain` stops their intake and waits for their
 * handlers. `handOver` moves their work to other nodes. Neither promise rejects.
 */
interface DrainedFeatures {
  drain(): Promise<unknown>;
  handOver(drainMs: number): Promise<unknown>;
}

/**
 * Drains the application's handlers during a shutdown: stops their intake and waits for them while the features still
 * work. Handlers run for RPC calls, for events of the bus, and in *consumers*, which read recorded events. In this
 * file, a *stream* is always a streaming response, and its *producer* is the generator or Observable that the handler
 * returned. See docs/internals/node.md, Stopping.
 *
 * `NodeHost` calls it in two phases. `begin` withdraws the node from its peers, waits for the work that was already
 * accepted, and lets the features hand over. `NodeHost` then runs the application's `onStop` hooks. The node's own
 * calls and events are still delivered, so those hooks can start further handlers. `finish` waits for those, aborts
 * `drained`, and closes the remaining streams.
 *
 * All waits for handlers share one time budget, the option `drain`, of which `leftMs` remains. Streams without a
 * deadline have a separate budget of the same length, which starts in `begin` (see `StreamDrain`). Work that may never
 * end gets only a short grace period. If `drain` is not set, the calls that were running when the node withdrew may
 * outlast the budget, because their callers still wait for them.
 */
export class HandlerDrain {
  readonly #clock: Clock;
  /** Grace period for work that may never end: half of `drain`, and at most `graceMsMax`. */
  readonly #graceMs: number;
  readonly #progressListeners = new Listeners<void>();
  readonly #listen = (check: () => void): Unlisten => this.#progressListeners.add(check);
  readonly #logger: Logger;
  readonly #callDrainMs: number;
  readonly #drained = new AbortController();
  /** The end of the grace period of each lock that was granted during the stop and is still held. */
  readonly #locksGrantedDuringStop = new Set<{ readonly graceEndsAt: number }>();
  #leftMs: number;
  /** The three subsystems in which handlers run. Undefined until `begin`, so it also shows whether a stop has begun. */
  #workSources:
    | { readonly calls: CallDrain; readonly events: BusDrain; readonly consumers: RunningConsumers }
    | undefined;
  #streams: StreamDrain | undefined;
  #isCheckScheduled = false;
  /** Number of distributed locks that the application holds. */
  #heldLockCount = 0;

  constructor(clock: Clock, logger: Logger, { drainMs, callDrainMs }: ResolvedCoreOptions) {
    this.#logger = logger;
    this.#clock = clock;
    this.#leftMs = drainMs;
    this.#callDrainMs = callDrainMs;
    this.#graceMs = Math.min(graceMsMax, drainMs / 2);
  }

  /** The remaining drain budget, which the last step of the stop may use for work that is still running. */
  get leftMs(): number {
    return this.#leftMs;
  }

  /** Aborted when the stop no longer waits for handlers. */
  get drained(): AbortSignal {
    return this.#drained.signal;
  }

  /**
   * Called while the application holds a distributed lock, so that a stop waits for its release for up to one grace
   * period. Returns the function that reports the release.
   */
  trackLock(): Unlisten {
    const lock = { graceEndsAt: this.#clock.now() + this.#graceMs };
    if (this.#workSources !== undefined) this.#locksGrantedDuringStop.add(lock);
    this.#heldLockCount += 1;
    return () => {
      this.#locksGrantedDuringStop.delete(lock);
      this.#heldLockCount -= 1;
      this.#scheduleCheck();
    };
  }

  /**
   * Returns the promise for one caller of `stop()`, which settles like `stopping`. If that caller is a consumer's
   * handler and awaits it, the handler and the stop would wait for each other. The consumers are therefore told which
   * functions await the promise, and stop counting such a handler as running.
   */
  exemptAwaitingHandler(stopping: Promise<void>, parts: RunningParts | undefined): Promise<void> {
    const consumers = parts === undefined ? [] : [...consumersOf(parts.builtInBus).all];
    // If no consumer has an event in progress, the caller cannot be one of their handlers. An event counts in
    // `openCount` even if its handler calls `stop()` before its first `await`.
    if (consumers.every(({ openCount }) => openCount === 0)) return stopping;
    return findWaiters(stopping, (names) => {
      for (const consumer of consumers) consumer.awaitedBy?.(names);
    });
  }

  /**
   * Stops accepting work from other nodes, and waits for the work already accepted. The node's own calls and events are
   * still delivered.
   */
  async begin(parts: RunningParts, features: DrainedFeatures): Promise<void> {
    const clock = this.#clock;
    const onProgress = (): void => this.#scheduleCheck();
    const [calls, events] = [parts.rpc.drain(onProgress), parts.bus.drain(onProgress)];
    const consumers = consumersOf(parts.builtInBus);
    consumers.onProgress = onProgress;
    this.#workSources = { calls, events, consumers };
    for (const consumer of consumers.all) consumer.drain();
    const featuresDrained = features.drain();
    const begunAt = clock.now();
    const graceEndsAt = after(begunAt, this.#graceMs);
    const limits = { drainMs: this.#leftMs, idleMs: this.#graceMs };
    const streams = new StreamDrain({ clock, logger: this.#logger }, limits, () => [
      ...calls.list().filter(({ isOpenEnded }) => isOpenEnded),
      ...events.listStreams(),
    ]);
    this.#streams = streams;
    // End only remote streams, because a running handler may be reading a local one.
    const cancelTimer = every(clock, idleCheckMs, () => streams.endIdle(isRemote));
    let alreadyRunning: readonly DrainedCall[] = [];
    try {
      await this.#chargeToBudget(withdrawMsMax, (ms) => Promise.all([calls.withdraw(ms), events.withdraw(ms)]));
      // Wait only for work that has already started, because the gateways and timers of this node may keep its handlers
      // busy indefinitely. Open-ended (streaming) calls may never finish, so they are handled separately below.
      alreadyRunning = calls.list().filter(({ isOpenEnded }) => !isOpenEnded);
      await this.#waitUntil(
        () =>
          !alreadyRunning.some(({ isLive }) => isLive) &&
          !events.hasEarlierWork &&
          this.#areConsumersAndOrphanedHandlersDone(),
      );
      await this.#waitForPromise(featuresDrained);
      await this.#waitUntil(() => streams.list().length === 0, graceEndsAt - clock.now());
    } finally {
      cancelTimer();
    }
    streams.endIdle(isRemote);
    // End no further stream yet, and only wait for the producers of those that have already ended. Active streams
    // continue during the handover, so that waiting for them and for the handover overlap.
    await this.#closeStreams(() => false);
    await this.#waitForPromise(features.handOver(this.#leftMs));
    await this.#awaitStreams(isRemote);
    await this.#closeStreams(isRemote);
    await this.#waitUntil(() => this.#heldLockCount === 0, graceEndsAt - clock.now());
    // This comes after the handover, so that the objects have moved even if a process manager kills the node meanwhile.
    await this.#awaitCalls(alreadyRunning, begunAt, calls.timeoutMs);
  }

  /**
   * Waits for calls that have outlasted the budget, until `callDrainMs` after `begunAt`. A call ends at its deadline by
   * itself. One without a deadline, such as that of an RSocket client, is awaited for the default timeout.
   */
  async #awaitCalls(calls: readonly DrainedCall[], begunAt: number, timeoutMs: number): Promise<void> {
    let hasLogged = false;
    for (const call of calls) {
      if (!call.isLive) continue;
      const limitMs = Math.min(this.#callDrainMs, call.deadlineAt === Infinity ? timeoutMs : Infinity);
      const leftMs = begunAt + limitMs - this.#clock.now();
      if (leftMs <= 0) continue;
      if (!hasLogged) {
        const fields = { calls: calls.filter(({ isLive }) => isLive).length, limitMs: this.#callDrainMs };
        this.#logger.info('the stop waits for running calls until their deadlines; set drain to limit that', fields);
      }
      hasLogged = true;
      await waitUntil(this.#clock, leftMs, () => !call.isLive, this.#listen);
    }
  }

  /** Waits briefly for the events and calls that the last handlers sent to their own node. */
  settle(): Promise<void> {
    return this.#waitUntil(() => this.#isIdle(), this.#graceMs);
  }

  /**
   * Waits for the handlers that started since `begin`, then aborts the `drained` signal and ends the streams that are
   * still open. Returns false if a handler is still running.
   */
  async finish(): Promise<boolean> {
    await this.#waitUntil(() => this.#isIdle());
    const isIdle = this.#isIdle();
    await this.#awaitStreams(isAny);
    this.#drained.abort();
    await this.#closeStreams(isAny);
    await this.#awaitLocksGrantedDuringStop();
    return isIdle;
  }

  /**
   * Waits until the locks that were granted during the stop are released or their grace periods end. A lock that was
   * granted at the last moment must not be revoked immediately, so this wait may exceed `drain`.
   */
  async #awaitLocksGrantedDuringStop(): Promise<void> {
    for (const lock of this.#locksGrantedDuringStop) {
      const ms = lock.graceEndsAt - this.#clock.now();
      if (ms > 0) await waitUntil(this.#clock, ms, () => !this.#locksGrantedDuringStop.has(lock), this.#listen);
    }
  }

  #isIdle(): boolean {
    if (this.#workSources === undefined) return true;
    const { calls, events } = this.#workSources;
    return (
      calls.list().every(({ isOpenEnded }) => isOpenEnded) &&
      !events.isBusy &&
      this.#areConsumersAndOrphanedHandlersDone()
    );
  }

  /** True if no consumer handler is running, and no RPC handler is still running after its call has ended. */
  #areConsumersAndOrphanedHandlersDone(): boolean {
    if (this.#workSources === undefined) return true;
    const { calls, consumers } = this.#workSources;
    return calls.countLate() === 0 && [...consumers.all].every(({ openCount }) => openCount === 0);
  }

  /**
   * Waits for the chosen streams to end. The time is not charged to `leftMs`, or an endless stream would leave none for
   * the handlers that the `onStop` hooks start.
   */
  async #awaitStreams(isChosen: (stream: OpenStream) => boolean): Promise<void> {
    const streams = this.#streams;
    if (streams === undefined) return;
    const isDone = (): boolean => !streams.list().some(isChosen);
    while (streams.leftMs > 0 && !isDone()) {
      streams.endIdle(isChosen);
      await waitUntil(this.#clock, Math.min(idleCheckMs, streams.leftMs), isDone, this.#listen);
    }
  }

  /**
   * Ends the chosen streams and waits for their producers to close. A generator closes only at its next `yield`, which
   * an idle one may never reach, so this wait is short. It may exceed `drain`.
   */
  async #closeStreams(isChosen: (stream: OpenStream) => boolean): Promise<void> {
    const closed = this.#streams?.close(isChosen);
    if (closed !== undefined) {
      await this.#chargeToBudget(Infinity, () => endsInTime(this.#clock, this.#graceMs, closed));
    }
  }

  #waitUntil(isDone: () => boolean, limitMs = Infinity): Promise<void> {
    return this.#chargeToBudget(limitMs, async (ms) => ms > 0 && waitUntil(this.#clock, ms, isDone, this.#listen));
  }

  #waitForPromise(work: Promise<unknown>): Promise<void> {
    return this.#chargeToBudget(Infinity, (ms) => endsInTime(this.#clock, ms, work));
  }

  /**
   * Runs `wait` with a timeout of at most `limitMs` and the remaining budget, and charges the elapsed time to the
   * budget.
   */
  async #chargeToBudget(limitMs: number, wait: (timeoutMs: number) => Promise<unknown>): Promise<void> {
    const startMs = this.#clock.now();
    await wait(Math.min(limitMs, this.#leftMs));
    this.#leftMs = Math.max(0, this.#leftMs - (this.#clock.now() - startMs));
  }

  /**
   * Schedules a re-evaluation of the pending waits. That counts all handlers, so it runs at most once per event loop
   * turn.
   */
  #scheduleCheck(): void {
    if (this.#workSources === undefined || this.#isCheckScheduled) return;
    this.#isCheckScheduled = true;
    this.#clock.afterTurn(() => {
      this.#isCheckScheduled = false;
      this.#progressListeners.tell();
    });
  }
}
