import { ClusterError } from '../../base/errors.ts';
import type { Link, Stream } from '../link/api.ts';

/**
 * Returns the error for a request that is too large for its link. Without this check the peer would reject it only
 * after it was sent in full.
 */
export function findSizeError(link: Link, metadata: Uint8Array, data: Uint8Array): ClusterError | undefined {
  return metadata.length + data.length > link.payloadMaxBytes ? tooLarge(link, 'the input of a call', data) : undefined;
}

/** Throws `too-large` for an item or a response that is too large for its link. */
export function checkItemSize({ link }: Stream, what: string, data: Uint8Array): void {
  // The stream is already open, so a handler was entered: the error has `ran: true`.
  if (data.length > link.payloadMaxBytes) throw tooLarge(link, what, data, true);
}

function tooLarge(link: Link, what: string, data: Uint8Array, ran = false): ClusterError {
  const text = `${what} has ${data.length} bytes; the limit is ${link.payloadMaxBytes}. Send parts by a stream or channel`;
  return new ClusterError('too-large', text, { ran });
}
