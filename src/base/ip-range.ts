import { findAddress } from './address.ts';

/** Addresses with the same first bits. IPv4 addresses count as IPv6 addresses in `::ffff:0:0/96`. */
export interface IpRange {
  /** The bits that all addresses share. */
  readonly prefix: bigint;
  /** The number of bits after the prefix. */
  readonly freeBits: bigint;
}

/** Reads an address, or a range such as `10.0.0.0/8` or `fd00::/16`. */
export function findIpRange(text: string): IpRange | undefined {
  const [, host = '', bits] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const ip = findIp(host);
  const freeBitCount = bits === undefined ? 0 : (host.includes(':') ? 128 : 32) - Number(bits);
  return ip === undefined || freeBitCount < 0
    ? undefined
    : { prefix: ip >> BigInt(freeBitCount), freeBits: BigInt(freeBitCount) };
}

/** The IP address in `host:port` as a number; `undefined` for a Unix socket. */
export function findRemoteIp(remote: string): bigint | undefined {
  return findIp(findAddress(remote)?.host.split('%')[0] ?? '');
}

/** The host of `host:port`, or the whole string if it has no port. */
export function remoteToHost(remote: string): string {
  return findAddress(remote)?.host ?? remote;
}

/**
 * Returns the key by which limits count a client, from `host:port` or a host. For IPv6 it is the /64 prefix, because
 * one user has a whole /64.
 */
export function remoteToSource(remote: string): string {
  const host = remoteToHost(remote).replace(/^::ffff:(?=\d+\.)/i, '');
  const ip = host.includes(':') ? findIp(host.split('%')[0] ?? '') : undefined;
  if (ip === undefined) return host;
  return `${(ip >> 64n).toString(16).padStart(16, '0').replaceAll(/.{4}/g, '$&:')}:/64`;
}

/** Says whether an address belongs to a range. */
export function isInRange(ip: bigint | undefined, { prefix, freeBits }: IpRange): boolean {
  return ip !== undefined && ip >> freeBits === prefix;
}

/** Parses an IP address without a port to a 128-bit number; `undefined` if it is not one. */
export function findIp(host: string): bigint | undefined {
  const octets = /^(?:::ffff:)?(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/i.exec(host)?.slice(1).map(Number);
  if (octets === undefined) return findIpv6(host);
  return octets.some((octet) => octet > 255)
    ? undefined
    : octets.reduce((ip, octet) => (ip << 8n) | BigInt(octet), 0xffffn);
}

function findIpv6(host: string): bigint | undefined {
  // `::` stands for one or more groups of zeros, and may occur only once.
  const [head = [], tail, afterSecondGap] = host.split('::').map((part) => (part === '' ? [] : part.split(':')));
  const zeros = tail === undefined ? 0 : Math.max(1, 8 - head.length - tail.length);
  const groups = [...head, ...Array.from({ length: zeros }, () => '0'), ...(tail ?? [])];
  if (afterSecondGap !== undefined || groups.length !== 8 || !groups.every((group) => /^[\da-f]{1,4}$/i.test(group))) {
    return undefined;
  }
  return groups.reduce((ip, group) => (ip << 16n) | BigInt(`0x${group}`), 0n);
}
