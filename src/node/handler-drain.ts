import type { BusDrain } from '../cluster/bus/cluster/bus-drain.js';
import type { CallDrain, OpenStream } from '../cluster/rpc/serving/call-drain.js';
import { after, type Clock } from '../core/clock.js';
import { ClusterError } from '../core/errors.js';
import { Listeners, type Unlisten } from '../core/listeners.js';
import { endsInTime, waitUntil } from '../core/time/waiting.js';
import { consumersOf, type RunningConsumers } from '../state/streams/consumers/running-consumers.js';
import { type RunningParts, withdrawMsMax } from './assemble.js';
import { findWaiters } from './find-waiters.js';

/** Longest time for which a stop waits for streams and locks, which may never end. An export of some seconds must not fail. */
const graceMsMax = 3000;

/** The features that run handlers of the program; see `RunningFeature`. Neither promise rejects. */
interface DrainedFeatures {
  drain(): Promise<unknown>;
  handOver(drainMs: number): Promise<unknown>;
}

/**
 * Ends the intake of the program's handlers and waits for them, while the features still work. All its waits for them share one `drain`.
 * See docs/internals/node.md, Stopping.
 */
export class HandlerDrain {
  readonly #clock: Clock;
  readonly #graceMs: number;
  readonly #changed = new Listeners<void>();
  readonly #listen = (check: () => void): Unlisten => this.#changed.add(check);
  /** The streams that were open during the stop, and whose sources may still have to close. */
  readonly #streams = new Set<OpenStream>();
  readonly #drained = new AbortController();
  /** When the grace ends for each lock that was granted during the stop and is still held. */
  readonly #lateLocks = new Set<{ readonly graceEndsAt: number }>();
  #leftMs: number;
  #sources: { readonly calls: CallDrain; readonly events: BusDrain; readonly consumers: RunningConsumers } | undefined;
  #isCheckPlanned = false;
  #locks = 0;

  constructor(clock: Clock, drainMs: number) {
    this.#clock = clock;
    this.#leftMs = drainMs;
    this.#graceMs = Math.min(graceMsMax, drainMs / 2);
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
    this.#listStreams();
    // A running handler may read a stream of its own node.
    const cancelTimer = clock.setTimer(graceEndsAt, () => this.#endStreams(({ isLocal }) => !isLocal));
    await this.#spend(withdrawMsMax, (ms) => Promise.all([calls.withdraw(ms), events.withdraw(ms)]));
    // Gateways and timers of this node may keep its handlers busy, so later work does not count yet.
    const early = calls.list().filter(({ isOpenEnded }) => !isOpenEnded);
    await this.#wait(() => !early.some(({ isLive }) => isLive) && !events.hasEarly && this.#areOthersDone());
    await this.#await(drained);
    await this.#wait(() => this.#listStreams().length === 0, graceEndsAt - clock.now());
    cancelTimer();
    await this.#closeStreams(({ isLocal }) => !isLocal);
    await this.#await(features.handOver(this.#leftMs));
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
    this.#drained.abort();
    await this.#closeStreams(() => true);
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

  #listStreams(): readonly OpenStream[] {
    if (this.#sources === undefined) return [];
    const { calls, events } = this.#sources;
    const open = [...calls.list().filter(({ isOpenEnded }) => isOpenEnded), ...events.listStreams()];
    for (const stream of open) this.#streams.add(stream);
    return open;
  }

  #endStreams(isChosen: (stream: OpenStream) => boolean): void {
    for (const stream of this.#listStreams().filter(isChosen)) {
      stream.refuse(new ClusterError('stopped', 'the serving node stops: call again'));
    }
  }

  /** A generator closes only at its next `yield`. A quiet one may never get there, so this wait is short too. */
  async #closeStreams(isChosen: (stream: OpenStream) => boolean): Promise<void> {
    this.#endStreams(isChosen);
    const closing = [...this.#streams].map((stream) => Promise.resolve(stream.closing));
    this.#streams.clear();
    await this.#await(Promise.allSettled(closing), this.#graceMs);
  }

  #wait(isDone: () => boolean, limitMs = Infinity): Promise<void> {
    return this.#spend(limitMs, async (ms) => ms > 0 && waitUntil(this.#clock, ms, isDone, this.#listen));
  }

  #await(work: Promise<unknown>, limitMs = Infinity): Promise<void> {
    return this.#spend(limitMs, (ms) => endsInTime(this.#clock, ms, work));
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
