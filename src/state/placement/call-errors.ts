/**
 * Error handling that both ends of a `Placement.call` share. An error's `ran` says whether the handler on the key's
 * owner may have started, which decides whether the call can be resent safely.
 */
import { readErrorBody } from '../../base/error-body.ts';
import { ClusterError } from '../../base/errors.ts';
import { type Link, streamErrorCodes, type StreamFault } from '../../cluster/link/api.ts';

/** Converts the failure of a call's stream to an error. Its `ran` is false if the handler certainly did not run. */
export function streamFailureToError(failure: StreamFault, node: string): ClusterError {
  if (failure.kind === 'link') {
    const message = `the link to ${node} ended (${failure.reason}) before the answer`;
    // `written` means that the request had already been sent when the link ended.
    return failure.written
      ? new ClusterError('link-lost', message)
      : new ClusterError('not-executed', message, { ran: false });
  }
  const ran = failure.code !== streamErrorCodes.rejected;
  return readErrorBody({ data: failure.data, node, ran, code: ran ? 'remote' : 'not-executed' });
}

/** True if the call did not run, and its caller will resend it. */
export function isRefusal({ code }: ClusterError, ran: boolean): boolean {
  return !ran && (code === 'unavailable' || code === 'not-executed');
}

/** Returns `too-large` if a payload exceeds the link's limit. `ran` is true for a response, and false for a request. */
export function findSizeError({ payloadMaxBytes }: Link, bytes: number, ran: boolean): ClusterError | undefined {
  if (bytes <= payloadMaxBytes) return undefined;
  const message = `the ${ran ? 'answer' : 'call'} has ${bytes} bytes, and the link takes at most ${payloadMaxBytes}`;
  return new ClusterError('too-large', message, { ran });
}
