import { builtIn } from '../../../cluster/bus/subscribe-options.ts';
import { closeOnUnsubscribe } from '../../../base/closable-items.ts';
import type { Clock } from '../../../base/clock.ts';
import { type ClusterError, readField } from '../../../base/errors.ts';
import { checkFunction } from '../../../base/option-checks.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import type { ConsumerInfo, Delivery, HandledEvent, HandleOptions, RunningHandler, StreamConsumer } from '../api.ts';
import { ConsumedEvent } from '../consumers/consumed-event.ts';
import { toRunningHandler } from '../consumers/running-handler.ts';
import { handleOptions, type StreamStart } from '../options.ts';
import { MergedIterator } from './merged-iterator.ts';
import { checkNoSequence, sequenceError, sumConsumers } from './partition-sums.ts';

export interface PartitionedConsumerParts {
  readonly stream: string;
  /** The consumer of the same name in each partition. */
  readonly partitions: readonly StreamConsumer[];
  readonly ackWaitMs: number;
  readonly clock: Clock;
}

/**
 * Implements `StreamConsumer` for a partitioned stream. Each partition is an ordinary stream with its own consumer of
 * this name, and this class presents them as one.
 */
export class PartitionedConsumer implements StreamConsumer {
  readonly name: string;
  readonly #parts: PartitionedConsumerParts;

  constructor(name: string, parts: PartitionedConsumerParts) {
    this.name = name;
    this.#parts = parts;
    closeOnUnsubscribe(this);
  }

  /**
   * Divides `concurrency` among the partitions. If there are more partitions than that, several share one
   * serializer, which runs their events one at a time.
   */
  handle(handle: (event: HandledEvent) => unknown, options: HandleOptions = {}): RunningHandler {
    const { concurrency, onError, signal } = handleOptions.read('handle', options);
    checkFunction('the handler of a consumer', handle);
    const { partitions } = this.#parts;
    const serializers = Array.from({ length: concurrency < partitions.length ? concurrency : 0 }, createSerializer);
    let hasReportedError = false;
    const reportFirstError = (error: ClusterError): unknown =>
      hasReportedError ? undefined : ((hasReportedError = true), onError?.(error));
    const shared = { onError: reportFirstError, signal, ...(builtIn in options && { [builtIn]: true }) };
    const handlers = partitions.map((consumer, partition) => {
      // `undefined` if there are no serializers, because every partition has its own share of the concurrency.
      const serialize = serializers[partition % serializers.length];
      const run = (event: HandledEvent): unknown => {
        Object.assign(event, { partition });
        if (serialize === undefined) return handle(event);
        // The event may wait behind those of other partitions, and must not time out and be redelivered meanwhile.
        const stopExtending = this.#extendAckDeadline(event);
        return serialize(async () => {
          void stopExtending(true);
          await handle(event);
        });
      };
      // Adding the index spreads the remainder of the division, so that the shares add up to `concurrency`.
      const partitionConcurrency = Math.max(1, Math.floor((concurrency + partition) / partitions.length));
      return consumer.handle(run, { ...shared, concurrency: partitionConcurrency });
    });
    return toRunningHandler(async () => {
      await Promise.all(handlers.map((handler) => handler.stop()));
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#parts.partitions.map((consumer) => consumer[Symbol.asyncDispose]()));
  }

  [Symbol.asyncIterator](): AsyncIterator<Delivery, undefined> {
    const sources = this.#parts.partitions.map((consumer, partition): AsyncIterator<Delivery> => {
      const events = consumer[Symbol.asyncIterator]();
      const next = async (): Promise<IteratorResult<Delivery>> => {
        const result = await events.next();
        if (result.done !== true) Object.assign(result.value, { partition });
        return result;
      };
      return { next, return: async () => (await events.return?.()) ?? { done: true, value: undefined } };
    });
    return new MergedIterator(sources, { hold: (event) => this.#extendAckDeadline(event) });
  }

  acknowledge(): Promise<void> {
    return Promise.reject(sequenceError(this.#parts.stream, 'upTo'));
  }

  async info(): Promise<ConsumerInfo> {
    return sumConsumers(this.name, await Promise.all(this.#parts.partitions.map((consumer) => consumer.info())));
  }

  async reset(from: StreamStart): Promise<void> {
    checkNoSequence(this.#parts.stream, from);
    await this.#changeAll((consumer) => consumer.reset(from));
  }

  remove(): Promise<void> {
    return this.#changeAll((consumer) => consumer.remove());
  }

  /**
   * Applies a change to all partitions. It tolerates that some do not have the consumer, for example after a partly
   * failed removal.
   */
  async #changeAll(change: (consumer: StreamConsumer) => Promise<void>): Promise<void> {
    const results = await Promise.allSettled(this.#parts.partitions.map(change));
    const errors = results.flatMap((result): unknown[] => (result.status === 'rejected' ? [result.reason] : []));
    for (const error of errors) if (readField(error, 'code') !== 'not-found') throw error;
    if (errors.length === results.length) throw errors[0];
  }

  /**
   * Keeps extending the acknowledgement deadline (`ackWait`) of a buffered event, so that it is not redelivered before
   * the program has seen it. The event may have to wait for one event of each other partition, so the extensions last
   * for at most one `ackWait` per partition.
   *
   * The returned function ends the extensions. Pass it true when the program takes the event, or false to hand the
   * event back to the stream for redelivery.
   */
  #extendAckDeadline(event: HandledEvent): (isTaken: boolean) => Promise<void> | undefined {
    const { clock, ackWaitMs, partitions } = this.#parts;
    return ConsumedEvent.hold(event, clock, Math.min(ackWaitMs / 3, 1000), ackWaitMs * partitions.length);
  }
}
