import { isLoopbackHost } from '../../base/address.ts';
import { findIp, type IpRange, isInRange, remoteToHost } from '../../base/ip-range.ts';

/**
 * Determines the client's host from the `X-Forwarded-For` header of a request from `peer`. Each proxy appends the
 * address that it sees, so the header is read from the end, and only as long as the sender is a trusted proxy.
 */
export function findForwardedHost(peer: string, header: unknown, proxies: readonly IpRange[]): string {
  if (proxies.length === 0 || typeof header !== 'string') return peer;
  const hops = header.split(',');
  let client = peer;
  while (proxies.some((range) => isInRange(findIp(client), range))) {
    const hop = remoteToHost(hops.pop()?.trim() ?? '').replace(/^::ffff:/, '');
    // The loopback address of another machine must not get the permissions of the local one.
    if (findIp(hop) === undefined || (isLoopbackHost(hop) && !isLoopbackHost(peer))) break;
    client = hop;
  }
  return client;
}
