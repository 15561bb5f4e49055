import type { Clock } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import type { PayloadView } from '../../base/payload-view.js';
import { HeldWorks } from '../../base/time/held-works.js';
import type { Sliced } from '../../base/time/slices.js';
import type { Codec, LaneCodec } from './api.js';
import { rememberBytes } from './known-bytes.js';
import { inlineByte, plainByte } from './msgpack-forms.js';
import { looksRaw } from './raw-values.js';
import { findCodecQueue } from './codec-queue.js';

/** A shorter value is decoded in one step, by the fastest way. */
const longValueBytes = 262_144;

/** Gets the values of one stream. The methods MUST NOT throw. */
export interface ValueReceiver {
  take(value: unknown): void;
  fail(error: ClusterError): void;
}

/** The values of one stream, in their order. */
export interface ValueQueue {
  /** Decodes a value now if one slice is enough and none waits before it, and else later. */
  add(payload: PayloadView): void;
  /** Runs after the values that wait. */
  after(run: () => void): void;
  /** Drops the values that wait. */
  close(): void;
}

/** Decodes the values of one stream. */
export interface QueueDecoder extends Pick<Codec, 'decode'> {
  decodeInSlices(bytes: Uint8Array): Sliced<unknown>;
}

/** Says whether a value of another node is long and self-contained, as those from edges are. */
export function isLongValue({ bytes, dataStart, dataEnd }: PayloadView): boolean {
  if (dataEnd - dataStart < longValueBytes) return false;
  return bytes[dataStart] === inlineByte || (bytes[dataStart] === plainByte && !looksRaw(bytes, dataStart, dataEnd));
}

/**
 * The same for the input of a call or request. Later ones can overtake it while it is decoded, and a program may rely on their order. So it must be in the
 * form in which a hub passes values on, or name an edge or a user.
 */
export function isLongInput(payload: PayloadView, headers: Readonly<Record<string, string>> | undefined): boolean {
  if (!isLongValue(payload)) return false;
  return (
    payload.bytes[payload.dataStart] === inlineByte || (headers?.['via'] ?? headers?.['scalebus-user']) !== undefined
  );
}

/** For values that are all self-contained. */
export function toQueueDecoder(codec: LaneCodec): QueueDecoder {
  return {
    decode: (bytes) => codec.decode(bytes),
    *decodeInSlices(bytes) {
      const work = codec.createDecoder().decodeInSlices?.(bytes);
      return work === undefined ? codec.decode(bytes) : yield* work;
    },
  };
}

/** The values of a stream from another node, from its first long one on. Long ones are decoded in slices, and keep their bytes. None is refused. */
export class LongValueQueue implements ValueQueue {
  readonly #held: HeldWorks;
  readonly #decoder: QueueDecoder;
  readonly #receiver: ValueReceiver;
  #isOpen = true;

  constructor(clock: Clock, decoder: QueueDecoder, receiver: ValueReceiver) {
    this.#held = new HeldWorks(findCodecQueue(clock));
    this.#decoder = decoder;
    this.#receiver = receiver;
  }

  add(payload: PayloadView): void {
    const isLong = isLongValue(payload);
    const isKept = isLong || !this.#held.isEmpty;
    // `slice` of a Buffer would not copy.
    const bytes = isKept && !payload.isOwned ? Uint8Array.prototype.slice.call(payload.data()) : payload.data();
    this.#held.add(this.#whileOpen(this.#read(bytes, isLong)), bytes.length);
  }

  after(run: () => void): void {
    this.#held.add(this.#whileOpen({ next: () => ({ done: true, value: run() }) }), 0);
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
    this.#receiver.take(value);
  }
}
