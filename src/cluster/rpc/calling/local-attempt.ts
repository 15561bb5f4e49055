import type { ClusterError } from '../../../base/errors.ts';
import type { LocalCheck } from './local-check.ts';
import type { AttemptListener, StreamAttempt } from './stream-attempt.ts';
import type { ErrorOrigin } from '../../../base/error-body.ts';
import { readError, writeError } from '../remote-error.ts';
import type { ResponsePort } from '../serving/response-port.ts';
import type { ServedCall } from '../serving/served-call.ts';

/**
 * An attempt of a stream or channel call whose handler is on this node, as the caller sees it. Values are passed by
 * reference. Completion, errors and credit (the number of items that a side may still send) work as over a connection
 * to another node.
 */
export class LocalAttempt implements StreamAttempt {
  /** The handler's side of the attempt. */
  readonly port: LocalPort;
  /** The handler's call. Set once, right after it was begun. */
  served: ServedCall | undefined;
  readonly #check: LocalCheck;

  constructor(listener: AttemptListener, credit: number, origin: ErrorOrigin, check: LocalCheck) {
    this.#check = check;
    this.port = new LocalPort(listener, credit, origin, check);
  }

  get credit(): number {
    return this.port.ended ? 0 : this.port.inputCredit;
  }

  request(count: number): void {
    if (this.port.ended) return;
    this.port.handlerCredit += count;
    this.served?.stream?.credited();
  }

  next(value: unknown): void {
    if (this.port.ended) return;
    // `passItem` returns the value itself, unless the option `checkValues` makes it behave as if it had been sent.
    const item = this.#check.passItem(value);
    this.port.inputCredit -= 1;
    this.served?.stream?.receive(item);
  }

  complete(): void {
    this.served?.stream?.endInput();
  }

  fail(error: ClusterError): void {
    this.cancel(error);
  }

  cancel(reason: ClusterError): void {
    if (this.port.ended) return;
    this.port.ended = true;
    this.served?.cancel(reason);
  }
}

/** The handler's side of a local stream or channel call. */
export class LocalPort implements ResponsePort {
  readonly #listener: AttemptListener;
  readonly #origin: ErrorOrigin;
  readonly #check: LocalCheck;
  /** Credit of the handler: the number of items that it may send. */
  handlerCredit: number;
  /** Credit of the caller: the number of items that it may send. */
  inputCredit = 0;
  ended = false;

  constructor(listener: AttemptListener, credit: number, origin: ErrorOrigin, check: LocalCheck) {
    this.#check = check;
    this.#listener = listener;
    this.#origin = origin;
    this.handlerCredit = credit;
  }

  get caller(): string {
    return this.#origin.node;
  }

  get credit(): number {
    return this.ended || this.#listener.isFull === true ? 0 : this.handlerCredit;
  }

  item(value: unknown): void {
    if (this.ended) return;
    const item = this.#check.passItem(value);
    this.handlerCredit -= 1;
    this.#listener.onItem(item);
  }

  answer(value: unknown): void {
    this.item(value);
    this.complete();
  }

  complete(): void {
    if (this.ended) return;
    this.ended = true;
    this.#listener.ended();
  }

  /** `ran` is false if the handler was never entered. */
  fail(error: ClusterError, ran: boolean): void {
    if (this.ended) return;
    this.ended = true;
    // Encode and decode the error as for a connection, so that it looks the same wherever the handler ran.
    const callerError = readError(writeError(error, ran, this.#origin), this.#origin.node);
    this.#listener.failed({ error: callerError, notExecuted: !ran, peerFailed: false });
  }

  request(count: number): void {
    if (this.ended) return;
    this.inputCredit += count;
    this.#listener.onCreditGranted();
  }
}
