/**
 * Decodes long values from other nodes without blocking the event loop, and without reordering the values of an RSocket
 * stream. A long value is decoded in slices of a few milliseconds, and later values wait behind it.
 *
 * This applies only to a *self-contained* value, which does not refer to key lists that were sent earlier on the
 * connection. The first byte of a value names its encoding, and the self-contained ones are `plainByte` and
 * `inlineByte`.
 */
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import { OrderedTaskQueue } from '../../base/time/ordered-task-queue.ts';
import type { Sliced } from '../../base/time/slices.ts';
import type { Codec, LaneCodec } from './api.ts';
import { rememberBytes } from './known-bytes.ts';
import { inlineByte, plainByte } from './msgpack-forms.ts';
import { looksLikeByteArray } from './raw-values.ts';
import { findCodecQueue } from './codec-queue.ts';

/** Size from which a value is long. A shorter value is decoded synchronously, which is fastest. */
const longValueBytes = 262_144;

/** Receives the decoded values of one stream. The methods MUST NOT throw. */
export interface ValueReceiver {
  onValue(value: unknown): void;
  fail(error: ClusterError): void;
}

/** Decodes the values of one stream, and delivers them in order. */
export interface ValueQueue {
  /** Decodes a value synchronously if the queue is empty and one slice is enough. Otherwise queues it. */
  add(payload: PayloadView): void;
  /** Runs a callback after all queued values have been delivered. */
  after(run: () => void): void;
  /** Drops the queued values. */
  close(): void;
}

/** Decodes the values of one stream. */
export interface QueueDecoder extends Pick<Codec, 'decode'> {
  decodeInSlices(bytes: Uint8Array): Sliced<unknown>;
}

/** Whether a value from another node is long and self-contained, and so can be decoded in slices. */
export function isLongValue({ bytes, dataStart, dataEnd }: PayloadView): boolean {
  if (dataEnd - dataStart < longValueBytes) return false;
  // A value that is just a byte array is only copied, which is fast, so it never counts as long.
  return (
    bytes[dataStart] === inlineByte ||
    (bytes[dataStart] === plainByte && !looksLikeByteArray(bytes, dataStart, dataEnd))
  );
}

/**
 * Like `isLongValue`, for the input of a call or request. While one input is decoded in slices, later calls can
 * overtake it. Programs inside the cluster may rely on the order of their calls, so their inputs are always decoded
 * synchronously.
 *
 * Only an input from outside the cluster counts as long. It is recognized by the `inlineByte` encoding, in which values
 * from an edge (a node at a remote site) are forwarded, or by a header that names an edge (`via`) or a user.
 */
export function isLongInput(payload: PayloadView, headers: Readonly<Record<string, string>> | undefined): boolean {
  if (!isLongValue(payload)) return false;
  return (
    payload.bytes[payload.dataStart] === inlineByte || (headers?.['via'] ?? headers?.['scalebus-user']) !== undefined
  );
}

/** Adapts a codec for streams whose values are all self-contained. */
export function toQueueDecoder(codec: LaneCodec): QueueDecoder {
  return {
    decode: (bytes) => codec.decode(bytes),
    *decodeInSlices(bytes) {
      const work = codec.createDecoder().decodeInSlices?.(bytes);
      return work === undefined ? codec.decode(bytes) : yield* work;
    },
  };
}

/**
 * The `ValueQueue` of a stream from another node, used from its first long value on. Long values are decoded in slices.
 * Their bytes are cached, so that forwarding such a value does not encode it again. The queue has no size limit of its
 * own.
 */
export class LongValueQueue implements ValueQueue {
  readonly #tasks: OrderedTaskQueue;
  readonly #decoder: QueueDecoder;
  readonly #receiver: ValueReceiver;
  #isOpen = true;

  constructor(clock: Clock, decoder: QueueDecoder, receiver: ValueReceiver) {
    this.#tasks = new OrderedTaskQueue(findCodecQueue(clock));
    this.#decoder = decoder;
    this.#receiver = receiver;
  }

  add(payload: PayloadView): void {
    const isLong = isLongValue(payload);
    const mustRetain = isLong || !this.#tasks.isEmpty;
    // A queued value needs its own copy, unless the payload already owns its bytes. `Buffer.slice` would not copy.
    const bytes = mustRetain && !payload.isOwned ? Uint8Array.prototype.slice.call(payload.data()) : payload.data();
    this.#tasks.add(this.#whileOpen(this.#read(bytes, isLong)), bytes.length);
  }

  after(run: () => void): void {
    this.#tasks.add(this.#whileOpen({ next: () => ({ done: true, value: run() }) }), 0);
  }

  close(): void {
    this.#isOpen = false;
  }

  *#whileOpen(work: Iterator<undefined, void>): Sliced<void> {
    while (this.#isOpen && work.next().done !== true) yield;
  }

  *#read(bytes: Uint8Array, isLong: boolean): Sliced<void> {
    let value: unknown;
    try {
      value = isLong ? yield* this.#decoder.decodeInSlices(bytes) : this.#decoder.decode(bytes);
      if (isLong) yield* rememberBytes(value, bytes, false);
    } catch (error) {
      this.close();
      this.#receiver.fail(ClusterError.from(error, 'invalid-value'));
      return;
    }
    this.#receiver.onValue(value);
  }
}
