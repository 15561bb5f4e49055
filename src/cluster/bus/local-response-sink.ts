import { type ErrorOrigin, toReceivedError } from '../../base/error-body.ts';
import type { ClusterError } from '../../base/errors.ts';
import type { ResponseSink } from './responses.ts';
import { toReceived } from '../../io/codec/data-codec.ts';

/**
 * Converts the responses and errors of a local responder, so that the requester sees them as it would from another
 * node.
 */
export class LocalResponseSink implements ResponseSink {
  readonly #sink: ResponseSink;
  readonly #origin: ErrorOrigin | undefined;
  readonly #checkValues: boolean;

  /**
   * `sink` receives the converted responses. `origin` names this node in errors; a bus without a cluster has none, and
   * its errors pass through unchanged. Values are converted only with `checkValues`.
   */
  constructor(sink: ResponseSink, origin: ErrorOrigin | undefined, checkValues: boolean) {
    this.#sink = sink;
    this.#origin = origin;
    this.#checkValues = checkValues;
  }

  onResponse(value: unknown, headers: Readonly<Record<string, string>>): void {
    this.#sink.onResponse(this.#checkValues ? toReceived(value) : value, headers);
  }

  onEnd(error: ClusterError | undefined): void {
    const origin = this.#origin;
    this.#sink.onEnd(error === undefined || origin === undefined ? error : toReceivedError(error, origin));
  }
}
