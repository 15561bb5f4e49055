import type { EventConversion } from '../../../cluster/bus/event-conversion.ts';
import { builtIn } from '../../../cluster/bus/subscribe-options.ts';
import { onAbort } from '../../../base/abort-listener.ts';
import { closeOnUnsubscribe } from '../../../base/closable-items.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { ClusterError } from '../../../base/errors.ts';
import { thrownToFields } from '../../../base/handler-bugs.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { checkFunction } from '../../../base/option-checks.ts';
import { count } from '../../../config/kinds.ts';
import { readArgument } from '../../../config/method-options.ts';
import type { ConsumerInfo, Delivery, HandledEvent, HandleOptions, RunningHandler, StreamConsumer } from '../api.ts';
import { ConsumedEvent } from './consumed-event.ts';
import { ConsumerHandler } from './consumer-handler.ts';
import { toRules } from './consumer-options.ts';
import { MemberSession } from './member-session.ts';
import { consumersOf, type RunningConsumer, type RunningConsumers } from '../../../host/running-consumers.ts';
import type { NodeStreamParts } from '../stream-context.ts';
import { handleOptions, startField, type StreamStart } from '../options.ts';
import { toRunningHandler } from './running-handler.ts';
import type { ConsumerRequest, Settlement, StreamHost } from '../stream-host.ts';

interface NodeConsumerOptions {
  /** Validates and converts each event, if the consumer has a typed event. */
  readonly convert: EventConversion | undefined;
  /** Stops all handlers and loops. */
  readonly signal: AbortSignal | undefined;
}

const sequenceField = count({ min: 0 });

/** Implements the public `StreamConsumer` on any node, by forwarding to the leader of the stream. */
export class NodeConsumer implements StreamConsumer {
  readonly name: string;
  readonly #request: ConsumerRequest;
  readonly #parts: NodeStreamParts;
  readonly #options: NodeConsumerOptions;
  /** The functions that stop the running handlers and loops of this object. */
  readonly #stops = new Set<() => Promise<void>>();

  constructor(request: ConsumerRequest, parts: NodeStreamParts, options: NodeConsumerOptions) {
    this.name = request.consumer;
    this.#request = request;
    this.#parts = parts;
    this.#options = options;
    // Makes RxJS close the iterator when a subscription to this consumer ends.
    closeOnUnsubscribe(this);
  }

  handle(handle: (event: HandledEvent) => unknown, options: HandleOptions = {}): RunningHandler {
    const { concurrency, onError, signal } = handleOptions.read('handle', options);
    checkFunction('the handler of a consumer', handle);
    // Built-in features mark their handlers with this symbol.
    const isBuiltIn = builtIn in options;
    const { convert } = this.#options;
    const run = convert === undefined ? handle : (event: HandledEvent) => handle(Object.assign(event, convert(event)));
    const settings = { concurrency, onError, isBuiltIn, onEnd: () => untrack() };
    const handler = new ConsumerHandler(this.#request, this.#parts, run, settings);
    const untrack: Unlisten = this.#track(() => handler.stop(), signal);
    return toRunningHandler(() => handler.stop());
  }

  [Symbol.asyncIterator](): AsyncIterator<Delivery, undefined> {
    const { convert } = this.#options;
    const iterator = new DeliveryIterator(this.#request, this.#parts, () => untrack());
    // The stop of a loop cannot wait for its body, which may be the caller.
    const untrack: Unlisten = this.#track(() => Promise.resolve(iterator.drain()));
    return convert === undefined
      ? iterator
      : { next: () => this.#nextValid(iterator, convert), return: () => iterator.return() };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(Array.from(this.#stops, (stop) => stop()));
  }

  async acknowledge(upTo: number): Promise<void> {
    readArgument('upTo', sequenceField, upTo);
    await this.#host().acknowledge(this.#request, upTo);
    // Loops on this node need not wait for the acknowledged events when the node stops.
    const { bus } = this.#parts;
    const running = bus === undefined ? [] : consumersOf(bus).all;
    for (const one of running) one.acknowledged?.(this.#request.stream, this.name, upTo);
  }

  async info(): Promise<ConsumerInfo> {
    return this.#host().consumerInfo(this.#request);
  }

  async reset(from: StreamStart): Promise<void> {
    await this.#host().resetConsumer(this.#request, readArgument('from', startField, from));
  }

  async remove(): Promise<void> {
    await this.#host().removeConsumer(this.#request);
  }

  /**
   * Returns the next event that the schema accepts. A rejected event counts as a failed attempt, as in `handle`,
   * because a newer version of the program may accept it.
   */
  async #nextValid(iterator: DeliveryIterator, convert: EventConversion): Promise<IteratorResult<Delivery, undefined>> {
    const { logger } = this.#parts;
    for (;;) {
      const next = await iterator.next();
      if (next.done === true) return next;
      const event = next.value;
      try {
        return { done: false, value: Object.assign(event, convert(event)) };
      } catch (thrown) {
        const { sequence, attempt } = event;
        const fields = { stream: this.#request.stream, consumer: this.name, sequence, attempt };
        logger.warn('a schema refused an event of a stream; it is repeated if it has attempts left', {
          ...fields,
          ...thrownToFields(thrown),
        });
        ConsumedEvent.fail(event, thrown).catch((error: unknown) =>
          logger.info('events were not acknowledged and come again', { ...fields, error }),
        );
      }
    }
  }

  /** Lets the disposal of this object, its signal and `signal` call `stop`, until the returned function is called. */
  #track(stop: () => Promise<void>, signal?: AbortSignal): Unlisten {
    this.#stops.add(stop);
    const signals = [this.#options.signal, signal].filter((one) => one !== undefined);
    const unlistens = signals.map((one) => onAbort(one, () => void stop()));
    return () => {
      this.#stops.delete(stop);
      for (const unlisten of unlistens) unlisten();
    };
  }

  #host(): StreamHost {
    return this.#parts.hostOf(this.#request.stream);
  }
}

/**
 * Maximum number of unsettled events that an iterator tracks, because a loop may never settle its events. A stop does
 * not wait for older ones.
 */
const unsettledMax = 100_000;

/**
 * The iterator behind `for await` on a consumer. It requests one event from the leader for each call of `next`. The
 * program settles each event itself, by calling `done`, `later` or `never`. The iterator tracks the unsettled ones, so
 * that a stopping node can wait for them.
 */
class DeliveryIterator implements AsyncIterator<Delivery, undefined>, RunningConsumer {
  readonly #request: ConsumerRequest;
  readonly #logger: NodeStreamParts['logger'];
  readonly #clock: NodeStreamParts['clock'];
  readonly #session: MemberSession;
  /** The node's set of running consumers, which a stopping node drains. */
  readonly #runningConsumers: RunningConsumers | undefined;
  readonly #onEnd: () => void;
  readonly #events: Delivery[] = [];
  #pendingNext:
    | {
        readonly resolve: (result: IteratorResult<Delivery, undefined>) => void;
        readonly reject: (error: unknown) => void;
      }
    | undefined;
  #error: ClusterError | undefined;
  #isClosed = false;
  #isDraining = false;
  /**
   * Sequences that the program has received and not settled, with the time at which their acknowledgement timeout
   * (`ackWait`) began. There may be many, because RxJS requests the next event immediately.
   */
  readonly #unsettled = new BoundedMap<number, number>(unsettledMax);
  #lastYieldedSequence: number | undefined;
  /** Number of settlements that the leader has not responded to yet. */
  #pendingSettlementCount = 0;
  /**
   * True if the program has seen an event that may still be unsettled at the leader. That attempt must count when the
   * session stops.
   */
  #hasAbandoned = false;

  /** `onEnd` is called when the loop has left the consumer. */
  constructor(request: ConsumerRequest, parts: NodeStreamParts, onEnd: () => void) {
    const running = parts.bus && consumersOf(parts.bus);
    this.#request = request;
    this.#logger = parts.logger;
    this.#clock = parts.clock;
    this.#runningConsumers = running;
    this.#onEnd = onEnd;
    running?.all.add(this);
    const settler = { settle: (settlement: Settlement) => this.#settle(settlement) };
    this.#session = new MemberSession(request, parts, {
      event: (event, attempt) => this.#onEvent(new ConsumedEvent(event, attempt, settler)),
      ended: (error) => {
        this.#error = error;
        // A loop does not call `return` when `next` rejects, so nothing else would clear the warning.
        this.#session.stop();
        running?.all.delete(this);
        onEnd();
        this.#pendingNext?.reject(error);
        this.#pendingNext = undefined;
      },
    });
  }

  get openCount(): number {
    return this.#pendingSettlementCount + this.#unsettled.size;
  }

  /** Yields no further events. The loop can still settle those that it has. */
  drain(): void {
    this.#isDraining = true;
    // Do not wait for events whose `ackWait` has expired: the leader has taken them back. The exception is the event
    // that the loop body is processing, however long it takes.
    const oldestMs = this.#clock.now() - toRules(this.#request.settings).ackWaitMs;
    const current = this.#pendingNext === undefined ? this.#lastYieldedSequence : undefined;
    for (const [sequence, sinceMs] of this.#unsettled) {
      if (sinceMs >= oldestMs || sequence === current) continue;
      this.#unsettled.delete(sequence);
      this.#hasAbandoned = true;
    }
    if (this.#pendingNext !== undefined) void this.#close();
  }

  leave(streams: Pick<ReadonlySet<string>, 'has'>): void {
    if (streams.has(this.#request.stream)) this.#session.stop();
  }

  acknowledged(stream: string, consumer: string, upTo: number): void {
    if (stream !== this.#request.stream || consumer !== this.#request.consumer) return;
    for (const [sequence] of this.#unsettled) if (sequence <= upTo) this.#unsettled.delete(sequence);
    this.#onProgress();
  }

  next(): Promise<IteratorResult<Delivery, undefined>> {
    if (this.#isClosed || this.#isDraining) return this.#close();
    if (this.#error !== undefined) return Promise.reject(this.#error);
    const event = this.#events.shift();
    if (event !== undefined) return Promise.resolve(this.#yieldEvent(event));
    this.#session.request(1);
    return new Promise((resolve, reject) => {
      this.#pendingNext = { resolve, reject };
    });
  }

  return(): Promise<IteratorResult<Delivery, undefined>> {
    // A loop that exits early abandons its events. RxJS also calls this after completion, while its operators are still
    // working.
    if (!this.#isClosed && this.#unsettled.size > 0) {
      this.#unsettled.clear();
      this.#hasAbandoned = true;
    }
    return this.#close();
  }

  #close(): Promise<IteratorResult<Delivery, undefined>> {
    this.#isClosed = true;
    this.#onProgress();
    this.#pendingNext?.resolve({ done: true, value: undefined });
    this.#pendingNext = undefined;
    return Promise.resolve({ done: true, value: undefined });
  }

  async #settle(settlement: Settlement): Promise<void> {
    const { kind, sequence } = settlement;
    if (kind !== 'working') this.#unsettled.delete(sequence);
    else if (this.#unsettled.has(sequence)) this.#unsettled.set(sequence, this.#clock.now());
    this.#pendingSettlementCount += 1;
    try {
      await this.#session.settle(settlement);
    } catch (error) {
      this.#hasAbandoned = true;
      throw error;
    } finally {
      this.#pendingSettlementCount -= 1;
      this.#onProgress();
    }
  }

  /**
   * Leaves the consumer once the iterator is closed. While the node drains, it first waits for the unsettled events.
   */
  #onProgress(): void {
    this.#runningConsumers?.onProgress?.();
    if (!this.#isClosed || (this.#isDraining && this.openCount > 0)) return;
    this.#runningConsumers?.all.delete(this);
    this.#onEnd();
    this.#session.stop(!this.#hasAbandoned && this.openCount === 0);
  }

  #onEvent(event: Delivery): void {
    const pendingNext = this.#pendingNext;
    this.#pendingNext = undefined;
    if (pendingNext !== undefined) pendingNext.resolve(this.#yieldEvent(event));
    else if (!this.#isClosed) this.#events.push(event);
    else {
      // The event was requested before the stop. Hand it back for another member.
      const { sequence } = event;
      this.#settle({ kind: 'later', sequence, delayMs: 0, isStopping: true }).catch((error: unknown) =>
        this.#logger.info('events were not acknowledged and come again', { sequence, error }),
      );
    }
  }

  #yieldEvent(event: Delivery): IteratorResult<Delivery, undefined> {
    this.#unsettled.set(event.sequence, this.#clock.now());
    this.#lastYieldedSequence = event.sequence;
    return { done: false, value: event };
  }
}
