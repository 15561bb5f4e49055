import type { CancelToken } from '../../base/cancel.ts';
import { ClusterError } from '../../base/errors.ts';
import { PushQueue } from '../../base/collections/push-queue.ts';
import type { CallMessage, CallRequest } from './call-message.ts';
import { refusalToError } from './refusal.ts';

/** A call to a service on the other side. */
export interface EdgeCall extends Pick<
  CallRequest,
  'service' | 'method' | 'version' | 'input' | 'headers' | 'timeoutMs'
> {
  readonly cancel: CancelToken;
}

/** Maximum number of buffered items of one call. */
const bufferedItemsMax = 64;
/** Number of items that one `credit` message requests. */
const creditStep = bufferedItemsMax / 2;

/** Queue of the values received for a call. Each is wrapped in an array, because it may be `undefined`. */
type Values = PushQueue<readonly [unknown]>;

/**
 * The calling side of service calls between an edge and its hub. All calls share one channel, so this class numbers
 * them and matches the responses by id. A streaming call is flow-controlled by credit: the number of further items that
 * the other side may send. `ServedCalls` is the counterpart.
 */
export class MadeCalls {
  readonly #send: (message: CallMessage) => void;
  readonly #pendingCalls = new Map<number, Values>();
  #lastId = 0;
  #isStopped = false;

  constructor(send: (message: CallMessage) => void) {
    this.#send = send;
  }

  /** Makes a call with a single response. */
  async call(call: EdgeCall): Promise<unknown> {
    for await (const value of this.#begin(call, 0)) return value;
    return undefined;
  }

  /** Makes a streaming call. The other side sends no faster than the items are read. */
  stream(call: EdgeCall): AsyncGenerator<unknown, undefined> {
    return this.#begin(call, bufferedItemsMax);
  }

  /** Handles a message about one of these calls. Late messages about finished calls are ignored. */
  receive(message: Exclude<CallMessage, { readonly kind: 'services' | 'call' | 'credit' | 'cancel' }>): void {
    const values = this.#pendingCalls.get(message.id);
    if (message.kind !== 'item') this.#pendingCalls.delete(message.id);
    if (message.kind === 'refusal') values?.fail(refusalToError(message));
    else if (message.kind === 'end') values?.end();
    else values?.push([message.value]);
  }

  /** Fails all calls with `link-lost`. */
  stop(): void {
    this.#isStopped = true;
    for (const values of this.#pendingCalls.values()) values.fail(lostError());
    this.#pendingCalls.clear();
  }

  /** Sends a call and yields its results. A `credit` of 0 requests a single response instead of a stream. */
  async *#begin({ cancel, ...call }: EdgeCall, credit: number): AsyncGenerator<unknown, undefined> {
    if (this.#isStopped) throw lostError();
    const id = (this.#lastId += 1);
    const values: Values = new PushQueue();
    this.#pendingCalls.set(id, values);
    const unlisten = cancel.listen((reason) => values.fail(ClusterError.from(reason, 'cancelled')));
    this.#send({ kind: 'call', id, credit, ...call });
    let consumedCount = 0;
    try {
      for await (const [value] of values) {
        yield value;
        consumedCount += 1;
        const needsCredit = consumedCount % creditStep === 0 && this.#pendingCalls.has(id);
        if (needsCredit) this.#send({ kind: 'credit', id, count: creditStep });
      }
      return undefined;
    } finally {
      unlisten();
      // If this side ended the call, notify the other side.
      if (this.#pendingCalls.delete(id)) this.#send({ kind: 'cancel', id });
    }
  }
}

function lostError(): ClusterError {
  return new ClusterError('link-lost', 'the link between this edge and its hub was lost during the call');
}
