import type { ClusterError } from '../../../base/errors.ts';
import { thrownToFields } from '../../../base/handler-bugs.ts';
import { toHeapBytes } from '../../../base/heap-bytes.ts';
import type { Logger } from '../../../base/logger.ts';
import { isThenable } from '../../../base/thenable.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import type { HandledEvent, HandleOptions, StreamEvent } from '../api.ts';
import type { Latency } from '../../../io/metrics/latency.ts';
import { messagingAttributes } from '../../../io/metrics/tracing.ts';
import { runOutside } from '../../../io/nodejs/async-context.ts';
import { ConsumedEvent, toFailure } from './consumed-event.ts';
import { consumerMetrics } from './consumer-metrics.ts';
import { MemberSession, type SessionUser } from './member-session.ts';
import { consumersOf, type RunningConsumer, type RunningConsumers } from '../../../host/running-consumers.ts';
import type { NodeStreamParts } from '../stream-context.ts';
import type { ConsumerRequest, Settlement } from '../stream-host.ts';

/** Events whose settlements are sent to the leader in one batch. */
interface SettlementBatch {
  readonly stored: Promise<void>;
  count: number;
}

interface HandlerOptions {
  readonly concurrency: number;
  readonly onError: HandleOptions['onError'];
  /** Called when the handler has stopped or ended, and none of its calls is running. */
  readonly onEnd: () => void;
  /**
   * True for the handler of a built-in feature. The feature stops it, so a stopping node neither drains it nor waits
   * for it.
   */
  readonly isBuiltIn?: boolean;
}

/**
 * Wraps a handler, so that it runs in the context of the program that appended the event, which travels in the event's
 * headers. `contexts` is undefined if the node does not propagate contexts. An event that was recorded at another edge
 * (a remote site) is marked as foreign.
 */
function withEventContext(
  handle: (event: HandledEvent) => unknown,
  { stream: name, consumer: method }: ConsumerRequest,
  { contexts, edge }: NodeStreamParts,
): (event: HandledEvent) => unknown {
  if (contexts === undefined) return handle;
  return (event) => {
    const { value: input, headers } = event;
    const isForeign = event.edge !== undefined && event.edge !== edge;
    return contexts.handle({ kind: 'consumer', name, method, input, headers, isForeign }, () => handle(event));
  };
}

/** Minimum stored size of a value whose heap usage is measured. Traversing a smaller value is not worth the cost. */
const measuredBytesMin = 1024;

/**
 * An async function that awaits the promise of one handler call at a time, and then settles its event.
 *
 * A stopping node waits for running handlers. If a handler itself awaits `node.stop()`, that would deadlock, so the
 * node must recognize that handler. All it has is the async stack trace of the `stop` call, which shows only function
 * names. So each waiter gets a unique function name, and `awaitedBy` looks for it in that trace.
 */
type Waiter = (sequence: number, attempt: number, result: PromiseLike<unknown>, heapBytes: number) => Promise<void>;

let waiterCount = 0;

/**
 * Implements `StreamConsumer.handle`: calls a program's handler for each event of a consumer, and _settles_ the event,
 * which reports the result to the stream's leader. The event is done if the handler succeeds, and is retried later if
 * it throws. A `MemberSession` is the connection to the leader.
 *
 * The leader sends only as many events as the session has requested (its *credit*), which limits the concurrency. Each
 * settlement that the leader responds to renews one. Delivery also pauses while the values in running handlers exceed
 * their share of the heap. After `stop`, events that still arrive are handed back without counting as attempts.
 */
export class ConsumerHandler implements SessionUser, RunningConsumer {
  readonly #handle: (event: HandledEvent) => unknown;
  readonly #onError: HandleOptions['onError'];
  readonly #onEnd: () => void;
  readonly #session: MemberSession;
  readonly #bus: NodeStreamParts['bus'];
  readonly #logger: Logger;
  readonly #clock: NodeStreamParts['clock'];
  readonly #latency: Latency | undefined;
  readonly #labels: { readonly stream: string; readonly consumer: string };
  /** The node's set of running consumers, which a stopping node drains. */
  readonly #runningConsumers: RunningConsumers | undefined;
  readonly #heapBytesMax: number;
  /** Heap bytes of the values that running handlers hold. */
  #heapBytes = 0;
  /** Number of received events whose settlement the leader has not responded to yet. */
  #unsettledCount = 0;
  /** Function names of all waiters. Waiters are reused, so their number is at most the peak concurrency. */
  readonly #waiterNames = new Set<string>();
  readonly #idleWaiters: Waiter[] = [];
  /** The names of the waiters whose running handler awaits the stop of the node. */
  readonly #awaitingStop = new Set<string>();
  /**
   * The batch to which settlements are being added. The session returns the same promise for all settlements that it
   * sends together, so a different promise starts a new batch.
   */
  #currentBatch: SettlementBatch | undefined;
  #stopped: Promise<void> | undefined;
  #onIdle: (() => void) | undefined;

  constructor(
    request: ConsumerRequest,
    parts: NodeStreamParts,
    handle: (event: HandledEvent) => unknown,
    { concurrency, onError, onEnd, isBuiltIn = false }: HandlerOptions,
  ) {
    this.#handle = isBuiltIn ? handle : withEventContext(handle, request, parts);
    this.#onError = onError;
    this.#onEnd = onEnd;
    this.#heapBytesMax = shareOfHeap('consumerHandlers', parts.heapLimitBytes ?? 0);
    this.#bus = parts.bus;
    this.#logger = parts.logger;
    this.#labels = { stream: request.stream, consumer: request.consumer };
    this.#clock = parts.clock;
    this.#latency = consumerMetrics.handlerDuration.in(parts.metrics, this.#labels);
    this.#runningConsumers = isBuiltIn ? undefined : parts.bus && consumersOf(parts.bus);
    this.#runningConsumers?.all.add(this);
    this.#session = new MemberSession(request, parts, this);
    this.#session.request(concurrency);
  }

  /** The number of events that a stop must wait for. */
  get openCount(): number {
    return this.#unsettledCount - this.#awaitingStop.size;
  }

  get isFull(): boolean {
    return this.#heapBytes > this.#heapBytesMax;
  }

  event(event: StreamEvent, attempt: number, valueBytes: number): void {
    const { sequence } = event;
    this.#unsettledCount += 1;
    if (this.#stopped !== undefined) {
      // Hand the event back, for another member or for the next start.
      this.#settle({ kind: 'later', sequence, delayMs: 0, isStopping: true });
      return;
    }
    const timing = this.#latency?.begin(this.#clock);
    try {
      // Measure the value before the handler can mutate it. A `Uint8Array` is stored outside the heap.
      const skipsMeasuring = valueBytes < measuredBytesMin || event.value instanceof Uint8Array;
      const heapBytes = skipsMeasuring ? 0 : toHeapBytes(event.value);
      const consumed = new ConsumedEvent(event, attempt, this.#session);
      // Do not let the handler inherit the current async context. That belongs to whatever happened to trigger this
      // delivery, such as an append or the end of another handler.
      const result = runOutside(() =>
        this.#bus?.tracing === undefined ? this.#handle(consumed) : this.#handleTraced(consumed),
      );
      if (isThenable(result)) {
        const waiter = this.#idleWaiters.pop() ?? this.#createWaiter();
        const handled = waiter(sequence, attempt, result, heapBytes);
        timing?.endAfter(handled);
        return;
      }
      this.#settle({ kind: 'done', sequence });
    } catch (error) {
      this.#fail(sequence, attempt, error);
    }
    timing?.end();
  }

  ended(error: ClusterError): void {
    this.#logger.error('a consumer of a stream ended', { ...this.#labels, error });
    void this.#callOnError(error);
    if (this.#unsettledCount === 0) this.#unregister();
  }

  drain(): void {
    void this.stop();
  }

  leave(streams: Pick<ReadonlySet<string>, 'has'>): void {
    if (streams.has(this.#labels.stream)) this.#session.stop();
  }

  /**
   * Called when the node is asked to stop, with the function names in the async stack trace of that call. If one is a
   * `Waiter` of this consumer, its handler awaits the stop, and so the stop must not wait for that handler.
   */
  awaitedBy(names: readonly string[]): void {
    const waiterName = names.find((name) => this.#waiterNames.has(name));
    if (waiterName === undefined) return;
    this.#awaitingStop.add(waiterName);
    this.#runningConsumers?.onProgress?.();
    if (this.openCount === 0) this.#onIdle?.();
  }

  /** Resolves when the running handlers are done and their events are settled. */
  stop(): Promise<void> {
    this.#stopped ??= new Promise<void>((resolve) => {
      if (this.openCount === 0) resolve();
      else this.#onIdle = resolve;
    }).then(() => {
      this.#unregister();
      return this.#session.stop(this.#unsettledCount === 0);
    });
    return this.#stopped;
  }

  #unregister(): void {
    this.#runningConsumers?.all.delete(this);
    this.#onEnd();
  }

  async #callOnError(error: ClusterError): Promise<void> {
    try {
      await this.#onError?.(error);
    } catch (thrown) {
      this.#logger.error('onError of a consumer failed', { ...this.#labels, ...thrownToFields(thrown) });
    }
  }

  #handleTraced(event: HandledEvent): unknown {
    const { stream, consumer } = this.#labels;
    const { topic, headers, sequence } = event;
    const attributes = {
      ...messagingAttributes('process', 'process', stream),
      'messaging.consumer.group.name': consumer,
      'messaging.message.id': String(sequence),
    };
    const span = this.#bus?.tracing?.start({ name: `process ${stream}`, kind: 'consumer', topic, headers, attributes });
    return span === undefined ? this.#handle(event) : span.run(() => this.#handle(event));
  }

  #createWaiter(): Waiter {
    const name = `scalebusHandler${(waiterCount += 1)}`;
    const waiter: Waiter = async (sequence, attempt, result, heapBytes) => {
      this.#heapBytes += heapBytes;
      try {
        await result;
        this.#settle({ kind: 'done', sequence });
      } catch (error) {
        this.#fail(sequence, attempt, error);
      }
      this.#heapBytes -= heapBytes;
      if (this.#awaitingStop.size > 0) this.#awaitingStop.delete(name);
      this.#idleWaiters.push(waiter);
      if (heapBytes > 0) this.#session.resume();
    };
    this.#waiterNames.add(name);
    return Object.defineProperty(waiter, 'name', { value: name });
  }

  #fail(sequence: number, attempt: number, error: unknown): void {
    // The message is conditional because only the leader knows whether this attempt was the last.
    this.#logger.warn('a handler of a stream failed; the event is repeated if it has attempts left', {
      ...this.#labels,
      sequence,
      attempt,
      ...thrownToFields(error),
    });
    this.#settle(toFailure(sequence, attempt, error));
  }

  #settle(settlement: Settlement): void {
    const stored = this.#session.settle(settlement);
    if (this.#currentBatch?.stored !== stored) {
      this.#currentBatch = { stored, count: 0 };
      void this.#awaitBatch(this.#currentBatch);
    }
    this.#currentBatch.count += 1;
  }

  async #awaitBatch(batch: SettlementBatch): Promise<void> {
    try {
      await batch.stored;
    } catch (error) {
      this.#logger.info('events were not acknowledged and come again', { ...this.#labels, count: batch.count, error });
    }
    this.#unsettledCount -= batch.count;
    this.#runningConsumers?.onProgress?.();
    if (this.#stopped === undefined) this.#session.request(batch.count);
    else if (this.openCount === 0) this.#onIdle?.();
  }
}
