import type { CancelToken } from '../../base/cancel.js';
import { ClusterError } from '../../base/errors.js';
import { PushQueue } from '../../base/collections/push-queue.js';
import type { CallMessage, CallRequest } from './call-message.js';
import { refusalToError } from './refusal.js';

/** A call to a service on the other side. */
export interface EdgeCall extends Pick<CallRequest, 'service' | 'method' | 'input' | 'headers' | 'timeoutMs'> {
  readonly cancel: CancelToken;
}

/** Items of one call that may wait here. */
const itemsAhead = 64;
/** Items that are asked for at once. */
const creditStep = itemsAhead / 2;

/** What has come for a call. A value is in an array, because it may be `undefined`. */
type Values = PushQueue<readonly [unknown]>;

/** The calls that this side has made over an edge link and that have not ended. */
export class MadeCalls {
  readonly #send: (message: CallMessage) => void;
  readonly #waiting = new Map<number, Values>();
  #lastId = 0;
  #isStopped = false;

  constructor(send: (message: CallMessage) => void) {
    this.#send = send;
  }

  /** Makes a call with one answer. */
  async call(call: EdgeCall): Promise<unknown> {
    for await (const value of this.#begin(call, 0)) return value;
    return undefined;
  }

  /** Makes a call with many items. The other side sends no faster than they are read. */
  stream(call: EdgeCall): AsyncGenerator<unknown, undefined> {
    return this.#begin(call, itemsAhead);
  }

  /** Handles a message about one of these calls. Messages about calls that have ended are late, and ignored. */
  receive(message: Exclude<CallMessage, { readonly kind: 'services' | 'call' | 'credit' | 'cancel' }>): void {
    const values = this.#waiting.get(message.id);
    if (message.kind !== 'item') this.#waiting.delete(message.id);
    if (message.kind === 'refusal') values?.fail(refusalToError(message));
    else if (message.kind === 'end') values?.end();
    else values?.push([message.value]);
  }

  /** Every call fails: the link is lost. */
  stop(): void {
    this.#isStopped = true;
    for (const values of this.#waiting.values()) values.fail(lostError());
    this.#waiting.clear();
  }

  async *#begin({ cancel, ...call }: EdgeCall, credit: number): AsyncGenerator<unknown, undefined> {
    if (this.#isStopped) throw lostError();
    const id = (this.#lastId += 1);
    const values: Values = new PushQueue();
    this.#waiting.set(id, values);
    const unlisten = cancel.listen((reason) => values.fail(ClusterError.from(reason, 'cancelled')));
    this.#send({ kind: 'call', id, credit, ...call });
    let taken = 0;
    try {
      for await (const [value] of values) {
        yield value;
        taken += 1;
        const isDue = taken % creditStep === 0 && this.#waiting.has(id);
        if (isDue) this.#send({ kind: 'credit', id, count: creditStep });
      }
      return undefined;
    } finally {
      unlisten();
      // The other side does not know that this one ended it.
      if (this.#waiting.delete(id)) this.#send({ kind: 'cancel', id });
    }
  }
}

function lostError(): ClusterError {
  return new ClusterError('link-lost', 'the link between this edge and its hub was lost during the call');
}
