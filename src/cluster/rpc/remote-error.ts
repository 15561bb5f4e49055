/**
 * Converts between `ClusterError` and the RSocket errors of a call. The RSocket error code preserves whether a handler
 * may have run, which determines whether the caller can retry safely.
 */
import { type ErrorOrigin, readErrorBody, writeErrorBody } from '../../base/error-body.ts';
import { ClusterError, type ErrorCode } from '../../base/errors.ts';
import { streamErrorCodes, type StreamFault } from '../link/api.ts';

/** An error in the form of an RSocket ERROR frame. The code says whether a handler was entered. */
export interface ErrorMessage {
  readonly code: number;
  readonly data: Uint8Array;
}

/** One attempt of a call that failed. */
export interface FailedAttempt {
  readonly error: ClusterError;
  /** True if the handler was certainly not entered. */
  readonly notExecuted: boolean;
  /** True if the peer caused the failure, rather than the handler or the caller. */
  readonly peerFailed: boolean;
}

/** The reason why a client's only server has closed the connection. */
export interface ServerEnd {
  readonly message: string;
  /** True if the server rejected the connection's handshake (the RSocket SETUP frame), so that no call has run. */
  readonly isRefusal: boolean;
}

/** Writes an error. `ran` is false only when no handler was entered, or it has thrown `notExecuted`. */
export function writeError(error: ClusterError, ran: boolean, origin: ErrorOrigin): ErrorMessage {
  return { code: streamCodeOf(error.code, ran), data: writeErrorBody(error, origin) };
}

/** Reads an error that a peer sent. A malformed one becomes a plain `remote` or `not-executed`. */
export function readError(message: ErrorMessage, node: string): ClusterError {
  return readErrorBody({ data: message.data, node, ran: !isRefusal(message.code), code: codeOf(message.code) });
}

/**
 * Converts the failure of an RSocket stream to the outcome of the attempt on it. `node` is the node that was called.
 * `end` is set for a client of a single server that has closed the connection.
 */
export function toFailedAttempt(streamError: StreamFault, node: string, end?: ServerEnd): FailedAttempt {
  if (streamError.kind === 'remote') {
    const error = readError(streamError, node);
    const notExecuted = isRefusal(streamError.code);
    return { error, notExecuted, peerFailed: notExecuted && error.code === 'overloaded' };
  }
  if (end !== undefined) {
    const error = end.isRefusal
      ? new ClusterError('unavailable', end.message)
      : new ClusterError(streamError.written ? 'link-lost' : 'not-executed', end.message);
    return { error, notExecuted: end.isRefusal || !streamError.written, peerFailed: true };
  }
  // `written`: the request was sent before the link ended, so the handler may have run.
  const error = streamError.written
    ? new ClusterError('link-lost', `the link to ${node} ended (${streamError.reason}) before the end of the answer`)
    : new ClusterError('not-executed', `the link to ${node} ended (${streamError.reason}) before the call was sent`);
  return { error, notExecuted: !streamError.written, peerFailed: true };
}

/** True for the two RSocket error codes which guarantee that no handler was entered. */
function isRefusal(streamCode: number): boolean {
  return streamCode === streamErrorCodes.rejected || streamCode === streamErrorCodes.invalid;
}

function codeOf(streamCode: number): ErrorCode {
  switch (streamCode) {
    case streamErrorCodes.rejected:
      return 'not-executed';
    case streamErrorCodes.invalid:
      return 'invalid-value';
    case streamErrorCodes.canceled:
      return 'cancelled';
    default:
      return 'remote';
  }
}

function streamCodeOf(code: ErrorCode, ran: boolean): number {
  if (ran) return code === 'cancelled' ? streamErrorCodes.canceled : streamErrorCodes.applicationError;
  return code === 'invalid-value' ? streamErrorCodes.invalid : streamErrorCodes.rejected;
}
