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

/** Stands before the sink of a call from an account, or with a long input that another node has passed on. Its values may be decoded later, so the call begins and its input ends only after them. */
export class AccountSink implements StreamSink, ValueReceiver {
  readonly #port: StreamSink;
  readonly #call: ServedCall;
  readonly #counted: AccountCall | undefined;
  readonly #queue: ValueQueue;
  #state: 'new' | 'started' | 'refused' = 'new';

  constructor(
    port: StreamSink,
    call: ServedCall,
    counted: AccountCall | undefined,
    openQueue: (receiver: ValueReceiver) => ValueQueue,
  ) {
    this.#counted = counted;
    this.#port = port;
    this.#call = call;
    this.#queue = openQueue(this);
  }

  /** A channel may begin without an item. */
  start(payload: PayloadView | undefined): void {
    if (payload === undefined) this.take(undefined);
    else this.#queue.add(payload);
  }

  take(value: unknown): void {
    try {
      if (this.#state === 'new') {
        if (value !== undefined) this.#counted?.hold(value);
        this.#state = 'started';
        this.#call.start(value);
      } else if (this.#call.receive(value)) this.#counted?.hold(value);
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

  onFail(fault: StreamFault): void {
    this.#queue.close();
    this.#port.onFail(fault);
  }

  onCredit(): void {
    this.#port.onCredit();
  }

  onCancel(): void {
    this.#queue.close();
    this.#port.onCancel();
  }
}
