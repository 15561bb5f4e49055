import type { BusDrain } from '../cluster/bus/cluster/bus-drain.js';
import type { CallDrain, OpenStream } from '../cluster/rpc/serving/call-drain.js';
import { after, type Clock } from '../base/clock.js';
import { Listeners, type Unlisten } from '../base/listeners.js';
import type { Logger } from '../base/logger.js';
import { every } from '../base/time/every.js';
import { endsInTime, waitUntil } from '../base/time/waiting.js';
import { consumersOf, type RunningConsumers } from '../state/streams/consumers/running-consumers.js';
import { type RunningParts, withdrawMsMax } from './assemble.js';
import { findWaiters } from './find-waiters.js';
import type { ResolvedCoreOptions } from './options/core-options.js';
import { StreamDrain } from './stream-drain.js';

/** Longest time for which a stop waits for work that may never end: a held lock, a source that closes, and by default an idle stream. */
const graceMsMax = 3000;

/** Streams only count their items, because reading the clock would slow each one down. */
const idleCheckMs = 100;

const isRemote = ({ isLocal }: OpenStream): boolean => !isLocal;
const isAny = (): boolean => true;

/** The features that run handlers of the program; see `RunningFeature`. Neither promise rejects. */
interface DrainedFeatures {
  drain(): Promise<unknown>;
  handOver(drainMs: number): Promise<unknown>;
}

/**
 * Ends the intake of the program's handlers and waits for them, while the features still work. All its waits for them share one `drain`.
 * Streaming calls have their own, which begins at the same time. See docs/internals/node.md, Stopping.
 */
export class HandlerDrain {
  readonly #clock: Clock;
  readonly #graceMs: number;
  readonly #changed = new Listeners<void>();
  readonly #listen = (check: () => void): Unlisten => this.#changed.add(check);
  readonly #logger: Logger;
  readonly #idleMs: number;
  readonly #drained = new AbortController();
  /** When the grace ends for each lock that was granted during the stop and is still held. */
  readonly #lateLocks = new Set<{ readonly graceEndsAt: number }>();
  #leftMs: number;
  #sources: { readonly calls: CallDrain; readonly events: BusDrain; readonly consumers: RunningConsumers } | undefined;
  #streams: StreamDrain | undefined;
  #isCheckPlanned = false;
  #locks = 0;

  constructor(clock: Clock, logger: Logger, { drainMs, drainIdleMs }: ResolvedCoreOptions) {
    this.#logger = logger;
    this.#clock = clock;
    this.#leftMs = drainMs;
    this.#graceMs = Math.min(graceMsMax, drainMs / 2);
    this.#idleMs = drainIdleMs ?? this.#graceMs;
  }

  /** The time that the last step of the stop has for what still runs. */
  get leftMs(): number {
    return this.#leftMs;
  }

  /** See `FeatureHost.drained`. */
  get drained(): AbortSignal {
    return this.#drained.signal;
  }

  /** See `FeatureHost.holdStop`. */
  hold(): Unlisten {
    const lock = { graceEndsAt: this.#clock.now() + this.#graceMs };
    if (this.#sources !== undefined) this.#lateLocks.add(lock);
    this.#locks += 1;
    return () => {
      this.#lateLocks.delete(lock);
      this.#locks -= 1;
      this.#planCheck();
    };
  }

  /** Returns a promise like `stopping` for one caller. If the handler of a consumer awaits it, the stop does not wait for that handler. */
  watchCaller(stopping: Promise<void>, parts: RunningParts | undefined): Promise<void> {
    const consumers = parts === undefined ? [] : [...consumersOf(parts.builtInBus).all];
    // A handler that calls `stop()` before its first `await` is counted already.
    if (consumers.every(({ openCount }) => openCount === 0)) return stopping;
    return findWaiters(stopping, (names) => {
      for (const consumer of consumers) consumer.awaitedBy?.(names);
    });
  }

  /** Takes no new work from other nodes, and waits for what was taken. The node's own calls and events still arrive. */
  async begin(parts: RunningParts, features: DrainedFeatures): Promise<void> {
    const clock = this.#clock;
    const onProgress = (): void => this.#planCheck();
    const [calls, events] = [parts.rpc.drain(onProgress), parts.bus.drain(onProgress)];
    const consumers = consumersOf(parts.builtInBus);
    consumers.onProgress = onProgress;
    this.#sources = { calls, events, consumers };
    for (const consumer of consumers.all) consumer.drain();
    const drained = features.drain();
    const graceEndsAt = after(clock.now(), this.#graceMs);
    const limits = { drainMs: this.#leftMs, idleMs: this.#idleMs };
    const streams = new StreamDrain({ clock, logger: this.#logger }, limits, () => [
      ...calls.list().filter(({ isOpenEnded }) => isOpenEnded),
      ...events.listStreams(),
    ]);
    this.#streams = streams;
    // A running handler may read a stream of its own node.
    const cancelTimer = every(clock, idleCheckMs, () => streams.endIdle(isRemote));
    try {
      await this.#spend(withdrawMsMax, (ms) => Promise.all([calls.withdraw(ms), events.withdraw(ms)]));
      // Gateways and timers of this node may keep its handlers busy, so later work does not count yet.
      const early = calls.list().filter(({ isOpenEnded }) => !isOpenEnded);
      await this.#wait(() => !early.some(({ isLive }) => isLive) && !events.hasEarly && this.#areOthersDone());
      await this.#await(drained);
      await this.#wait(() => streams.list().length === 0, graceEndsAt - clock.now());
    } finally {
      cancelTimer();
    }
    streams.endIdle(isRemote);
    // Only the sources of ended streams close first. Active streams go on beside the handover, so the two waits do not add up.
    await this.#closeStreams(() => false);
    await this.#await(features.handOver(this.#leftMs));
    await this.#awaitStreams(isRemote);
    await this.#closeStreams(isRemote);
    await this.#wait(() => this.#locks === 0, graceEndsAt - clock.now());
  }

  /** Waits a short time for the events and calls that the last handlers have given to their own node. */
  settle(): Promise<void> {
    return this.#wait(() => this.#isIdle(), this.#graceMs);
  }

  /** Waits for the handlers that have begun since `begin`, and ends the waits for locks and the streams that are still open. False if a handler still runs. */
  async finish(): Promise<boolean> {
    await this.#wait(() => this.#isIdle());
    const isIdle = this.#isIdle();
    await this.#awaitStreams(isAny);
    this.#drained.abort();
    await this.#closeStreams(isAny);
    await this.#awaitLateLocks();
    return isIdle;
  }

  /** A lock that was granted at the last moment must not be taken away at once, so this wait may go beyond `drain`. */
  async #awaitLateLocks(): Promise<void> {
    for (const lock of this.#lateLocks) {
      const ms = lock.graceEndsAt - this.#clock.now();
      if (ms > 0) await waitUntil(this.#clock, ms, () => !this.#lateLocks.has(lock), this.#listen);
    }
  }

  #isIdle(): boolean {
    if (this.#sources === undefined) return true;
    const { calls, events } = this.#sources;
    return calls.list().every(({ isOpenEnded }) => isOpenEnded) && !events.isBusy && this.#areOthersDone();
  }

  /** Consumers, and handlers whose callers have gone. */
  #areOthersDone(): boolean {
    if (this.#sources === undefined) return true;
    const { calls, consumers } = this.#sources;
    return calls.countLate() === 0 && [...consumers.all].every(({ openCount }) => openCount === 0);
  }

  /** This wait takes nothing from `leftMs`, or an endless stream would leave no time for the handlers that the modules start when they stop. */
  async #awaitStreams(isChosen: (stream: OpenStream) => boolean): Promise<void> {
    const streams = this.#streams;
    if (streams === undefined) return;
    const isDone = (): boolean => !streams.list().some(isChosen);
    while (streams.leftMs > 0 && !isDone()) {
      streams.endIdle(isChosen);
      await waitUntil(this.#clock, Math.min(idleCheckMs, streams.leftMs), isDone, this.#listen);
    }
  }

  /** A generator closes only at its next `yield`. A quiet one may never get there, so this wait is short. It may go beyond `drain`. */
  async #closeStreams(isChosen: (stream: OpenStream) => boolean): Promise<void> {
    const closed = this.#streams?.close(isChosen);
    if (closed !== undefined) await this.#spend(Infinity, () => endsInTime(this.#clock, this.#graceMs, closed));
  }

  #wait(isDone: () => boolean, limitMs = Infinity): Promise<void> {
    return this.#spend(limitMs, async (ms) => ms > 0 && waitUntil(this.#clock, ms, isDone, this.#listen));
  }

  #await(work: Promise<unknown>): Promise<void> {
    return this.#spend(Infinity, (ms) => endsInTime(this.#clock, ms, work));
  }

  async #spend(limitMs: number, wait: (timeoutMs: number) => Promise<unknown>): Promise<void> {
    const startMs = this.#clock.now();
    await wait(Math.min(limitMs, this.#leftMs));
    this.#leftMs = Math.max(0, this.#leftMs - (this.#clock.now() - startMs));
  }

  /** A check counts all handlers, so there is one for each turn. */
  #planCheck(): void {
    if (this.#sources === undefined || this.#isCheckPlanned) return;
    this.#isCheckPlanned = true;
    this.#clock.afterTurn(() => {
      this.#isCheckPlanned = false;
      this.#changed.tell();
    });
  }
}
