import { Backlog } from '../../../base/backlog.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import { type Sliced, SliceQueue } from '../../../base/time/slices.ts';
import type { ValueQueue, ValueReceiver } from '../../../io/codec/long-value-queue.ts';
import type { LinkCodec } from '../link-values.ts';

/** Size from which a value is decoded in slices. A shorter one is decoded in one step, which is faster. */
const longInputBytes = 65_536;
/** Maximum bytes of one account that may wait to be decoded. They are stored outside the heap. */
const waitingBytesMax = 268_435_456;
/** Memory that is charged for a queued value besides its bytes. */
const entryBytes = 4096;

/**
 * Preprocessing of a long input before its handler gets it. No other long value is decoded meanwhile, so decoded values
 * do not pile up.
 */
export type Preparation = (input: unknown) => Sliced<void>;

const preparations = new WeakMap<object, Preparation>();

/** Attaches a preparation to a handler, and returns the handler. */
export function withPreparation<Handler extends object>(prepare: Preparation, handler: Handler): Handler {
  preparations.set(handler, prepare);
  return handler;
}

export function findPreparation(handler: object): Preparation | undefined {
  return preparations.get(handler);
}

/**
 * Decodes the long inputs of calls from accounts, such as edge nodes, without blocking the event loop. `RpcServer` has
 * one instance. A long value is decoded in *slices*: steps of a few milliseconds, between which other events run. Only
 * one such value is decoded at a time, and the waiting bytes of each account are limited.
 */
export class LongInputs {
  readonly #queue: SliceQueue;
  readonly #waitingBytesByAccount = new Backlog(
    'too many large values of this account wait to be decoded; send them more slowly',
  );

  constructor(clock: Clock) {
    this.#queue = new SliceQueue(clock);
  }

  /**
   * Returns the decoding queue for one call. `receiver` gets the values in the order in which their payloads were
   * added, or the first error. The queue's `after` runs its callback once all added values have been delivered.
   */
  open(account: string, codec: LinkCodec, receiver: ValueReceiver, prepare?: Preparation): ValueQueue {
    /** One function per queued value, which removes it from the queue. */
    const queuedRemovers = new Set<() => void>();
    // The callback of `after`, which runs when no value is queued any more.
    let onDrained: (() => void) | undefined;
    const close = (): void => {
      onDrained = undefined;
      for (const dequeue of queuedRemovers) dequeue();
    };
    const fail = (error: unknown): void => {
      close();
      receiver.fail(ClusterError.from(error, 'invalid-value'));
    };
    function* decodeLater(bytes: Uint8Array, dequeue: () => void): Sliced<void> {
      try {
        const value = yield* codec.decodeInSlices(bytes);
        if (bytes.length >= longInputBytes && prepare !== undefined) yield* prepare(value);
        dequeue();
        receiver.onValue(value);
        if (queuedRemovers.size === 0) onDrained?.();
      } catch (error) {
        fail(error);
      }
    }
    const enqueue = (payload: PayloadView): void => {
      const release = this.#waitingBytesByAccount.add(account, payload.dataLength + entryBytes, waitingBytesMax);
      const dequeue = (): void => {
        if (queuedRemovers.delete(dequeue)) release();
        cancelDecoding();
      };
      // Unless the payload owns its bytes, they lie in a receive buffer that will be overwritten, so copy them.
      const cancelDecoding = this.#queue.add(
        decodeLater(payload.isOwned ? payload.data() : new Uint8Array(payload.data()), dequeue),
      );
      queuedRemovers.add(dequeue);
    };
    return {
      add: (payload) => {
        try {
          if (queuedRemovers.size === 0 && payload.dataLength < longInputBytes) {
            receiver.onValue(codec.decodeRange(payload.bytes, payload.dataStart, payload.dataEnd));
            return;
          }
          // Try one slice first. A batch of stream records has many bytes but few nested values, so it decodes in one
          // slice and must not wait behind other values.
          const firstSlice = queuedRemovers.size === 0 ? codec.decodeInSlices(payload.data()).next() : undefined;
          if (firstSlice?.done === true) receiver.onValue(firstSlice.value);
          else enqueue(payload);
        } catch (error) {
          fail(error);
        }
      },
      after: (run) => {
        if (queuedRemovers.size === 0) run();
        else onDrained = run;
      },
      close,
    };
  }
}
