import { readErrorBody } from '../../base/error-body.js';
import { ClusterError } from '../../base/errors.js';
import { type Link, streamErrorCodes, type StreamFault } from '../../cluster/link/api.js';

/** Converts the failure of a call's stream to an error. Its `ran` is false if the handler certainly did not run. */
export function faultToError(fault: StreamFault, node: string): ClusterError {
  if (fault.kind === 'link') {
    const text = `the link to ${node} ended (${fault.reason}) before the answer`;
    return fault.written ? new ClusterError('link-lost', text) : new ClusterError('not-executed', text, { ran: false });
  }
  const ran = fault.code !== streamErrorCodes.rejected;
  return readErrorBody({ data: fault.data, node, ran, code: ran ? 'remote' : 'not-executed' });
}

/** True if the call did not run, and its caller will resend it. */
export function isRefusal({ code }: ClusterError, ran: boolean): boolean {
  return !ran && (code === 'unavailable' || code === 'not-executed');
}

/** Returns `too-large` if a payload exceeds the link's limit. `ran` is true for a response, and false for a request. */
export function findSizeFault({ payloadMaxBytes }: Link, bytes: number, ran: boolean): ClusterError | undefined {
  if (bytes <= payloadMaxBytes) return undefined;
  const text = `the ${ran ? 'answer' : 'call'} has ${bytes} bytes, and the link takes at most ${payloadMaxBytes}`;
  return new ClusterError('too-large', text, { ran });
}
