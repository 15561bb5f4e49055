import { ClusterError } from '../../../base/errors.js';
import type { PayloadView } from '../../../base/payload-view.js';
import type { ValueQueue, ValueReceiver } from '../../../io/codec/long-value-queue.js';
import type { StreamFault, StreamSink } from '../../link/api.js';
import type { AccountCall } from './link-accounts.js';
import type { ServedCall } from './served-call.js';

/** The error of a channel whose caller ignores its credit. */
export function beyondCredit(): ClusterError {
  return new ClusterError('protocol', 'the caller sent more items than it had credit for');
}

/**
 * Wraps the sink of a served call whose input may be decoded asynchronously: a call from an account, or one with a long
 * input that another node has forwarded. It starts the call only when the first value is decoded, and ends the input
 * only after the last.
 */
export class AccountSink implements StreamSink, ValueReceiver {
  readonly #port: StreamSink;
  readonly #call: ServedCall;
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
    this.#port = port;
    this.#call = call;
    this.#queue = openQueue(this);
  }

  /** Starts the call with its first value. `payload` is `undefined` for a channel that begins without an item. */
  start(payload: PayloadView | undefined): void {
    if (payload === undefined) this.take(undefined);
    else this.#queue.add(payload);
  }

  take(value: unknown): void {
    try {
      if (this.#state === 'new') {
        if (value !== undefined) this.#accountCall?.hold(value);
        this.#state = 'started';
        this.#call.start(value);
      } else if (this.#call.receive(value)) this.#accountCall?.hold(value);
      else this.fail(beyondCredit());
    } catch (error) {
      this.fail(ClusterError.from(error, 'overloaded'));
    }
  }

  fail(error: ClusterError): void {
    const isCounted = this.#state === 'started' && error.code !== 'protocol';
    this.#state = 'refused';
    this.#queue.close();
    if (isCounted) this.#call.fail(error);
    else this.#call.refuse(error);
  }

  onNext(payload: PayloadView): void {
    if (this.#state !== 'refused') this.#queue.add(payload);
  }

  onComplete(): void {
    this.#queue.after(() => this.#port.onComplete());
  }

  onFail(error: StreamFault): void {
    this.#queue.close();
    this.#port.onFail(error);
  }

  onCredit(): void {
    this.#port.onCredit();
  }

  onCancel(): void {
    this.#queue.close();
    this.#port.onCancel();
  }
}
