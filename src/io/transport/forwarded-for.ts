import { isLoopbackHost } from '../../base/address.js';
import { findIp, type IpRange, isInRange, remoteToHost } from '../../base/ip-range.js';

/**
 * The host of a client by the header `X-Forwarded-For` of a request from the host `peer`. Each proxy adds the address that it sees at the end, so
 * only the end of the header can be believed.
 */
export function findForwardedHost(peer: string, header: unknown, proxies: readonly IpRange[]): string {
  if (proxies.length === 0 || typeof header !== 'string') return peer;
  const hops = header.split(',');
  let client = peer;
  while (proxies.some((range) => isInRange(findIp(client), range))) {
    const hop = remoteToHost(hops.pop()?.trim() ?? '').replace(/^::ffff:/, '');
    // The loopback address of another machine must not get the rights of this one.
    if (findIp(hop) === undefined || (isLoopbackHost(hop) && !isLoopbackHost(peer))) break;
    client = hop;
  }
  return client;
}
