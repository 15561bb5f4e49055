import { ClusterError } from '../../../base/errors.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import type { ValueQueue, ValueReceiver } from '../../../io/codec/long-value-queue.ts';
import type { StreamFault, StreamSink } from '../../link/api.ts';
import type { AccountCall } from './link-accounts.ts';
import type { ServedCall } from './served-call.ts';

/** The error of a channel whose caller sends more items than the handler has requested (its credit). */
export function creditExceededError(): ClusterError {
  return new ClusterError('protocol', 'the caller sent more items than it had credit for');
}

/**
 * Keeps the frames of a served call in order while its input is decoded asynchronously. `RpcServer` uses it for a call
 * from a connected cluster (an edge) that logged in with an account, and for a long input that another node has
 * forwarded. Decoding such a value in one step could block the event loop.
 *
 * It wraps `port`, the normal listener (`StreamSink`) of the call's RSocket stream. Payloads go through a decoding
 * queue, which calls `onValue` with each value. The call starts only when the first value is decoded, and its input
 * ends only after the last.
 */
export class DecodingSink implements StreamSink, ValueReceiver {
  readonly #innerSink: StreamSink;
  readonly #call: ServedCall;
  /**
   * Charges each decoded value to the memory quota of the calling account, and throws if that is exceeded. `undefined`
   * if the caller has no account.
   */
  readonly #accountCall: AccountCall | undefined;
  readonly #queue: ValueQueue;
  #state: 'new' | 'started' | 'refused' = 'new';

  constructor(
    port: StreamSink,
    call: ServedCall,
    accountCall: AccountCall | undefined,
    openQueue: (receiver: ValueReceiver) => ValueQueue,
  ) {
    this.#accountCall = accountCall;
    this.#innerSink = port;
    this.#call = call;
    this.#queue = openQueue(this);
  }

  /** Starts the call with its first value. `payload` is `undefined` for a channel that begins without an item. */
  start(payload: PayloadView | undefined): void {
    if (payload === undefined) this.onValue(undefined);
    else this.#queue.add(payload);
  }

  /** Passes a decoded value to the call. The first one starts it, and later ones are the items of a channel. */
  onValue(value: unknown): void {
    try {
      if (this.#state === 'new') {
        if (value !== undefined) this.#accountCall?.chargeValue(value);
        this.#state = 'started';
        this.#call.start(value);
      } else if (this.#call.stream?.receive(value) !== false) this.#accountCall?.chargeValue(value);
      else this.fail(creditExceededError());
    } catch (error) {
      this.fail(ClusterError.from(error, 'overloaded'));
    }
  }

  /**
   * Ends the call with an error. That counts as a failure of the method only if the call has started and the caller has
   * kept to the protocol.
   */
  fail(error: ClusterError): void {
    const countsAsMethodFailure = this.#state === 'started' && error.code !== 'protocol';
    this.#state = 'refused';
    this.#queue.close();
    if (countsAsMethodFailure) this.#call.failInput(error);
    else this.#call.refuse(error);
  }

  onNext(payload: PayloadView): void {
    if (this.#state !== 'refused') this.#queue.add(payload);
  }

  onComplete(): void {
    this.#queue.after(() => this.#innerSink.onComplete());
  }

  onFail(error: StreamFault): void {
    this.#queue.close();
    this.#innerSink.onFail(error);
  }

  onCredit(): void {
    this.#innerSink.onCredit();
  }

  onCancel(): void {
    this.#queue.close();
    this.#innerSink.onCancel();
  }
}
