import { converted, list, text } from '../../config/kinds.ts';
import { findIpRange, type IpRange } from '../../base/ip-range.ts';

const proxy = converted(text(), (address) => {
  if (findIpRange(address) !== undefined) return address;
  throw new Error(`give an IP address, or a range such as 10.0.0.0/8, not ${address}`);
});

/** The trusted proxies, which may report the address of a client. */
export const proxiesField = list(proxy, { expected: "a list of IP addresses or ranges, such as ['10.0.0.0/8']" });

/** Converts a validated `proxiesField` to IP ranges. */
export function proxiesToRanges(proxies: readonly string[]): readonly IpRange[] {
  return proxies.flatMap((one) => findIpRange(one) ?? []);
}
