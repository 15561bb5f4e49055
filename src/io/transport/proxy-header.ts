import { isIP, SocketAddress } from 'node:net';
import { addressToText } from '../../base/address.ts';
import { textToBytes } from '../../base/text.ts';

/** A parsed PROXY protocol header, which a load balancer sends before the client's bytes. */
export interface ProxyHeader {
  /** Length of the header in bytes. */
  readonly length: number;
  /** `host:port` of the client; `undefined` for a connection of the load balancer itself. */
  readonly remote: string | undefined;
}

/** Reads the header of the PROXY protocol, version 1 or 2, from the first bytes of a connection. */
export function readProxyHeader(bytes: Uint8Array): ProxyHeader | 'incomplete' | 'malformed' {
  if (beginsLike(bytes, textSignature)) return readText(bytes);
  return beginsLike(bytes, binarySignature) ? readBinary(bytes) : 'malformed';
}

const textSignature = textToBytes('PROXY ');
const binarySignature = textToBytes('\r\n\r\n\0\r\nQUIT\n');
/** Maximum length of a version 1 line, according to the specification. */
const textBytesMax = 107;
/**
 * Size of the fixed part of a version 2 header: signature (12 bytes), version and command, family and protocol, and the
 * length of the rest (2 bytes).
 */
const fixedBytes = 16;
/** Maximum size of a version 2 header. The protocol allows 64 KiB, but load balancers send a few hundred bytes. */
const binaryBytesMax = 4096;

function beginsLike(bytes: Uint8Array, signature: Uint8Array): boolean {
  return bytes.subarray(0, signature.length).every((byte, index) => byte === signature[index]);
}

function readText(bytes: Uint8Array): ReturnType<typeof readProxyHeader> {
  // A single CR or LF does not end the line.
  const end = bytes.subarray(0, textBytesMax).findIndex((byte, at) => byte === 0x0a && bytes[at - 1] === 0x0d);
  if (end < 0) return bytes.length < textBytesMax ? 'incomplete' : 'malformed';
  const length = end + 1;
  const line = String.fromCharCode(...bytes.subarray(0, length));
  if (line.startsWith('PROXY UNKNOWN')) return { length, remote: undefined };
  const [, family, host = '', target = '', port, targetPort] = textLine.exec(line) ?? [];
  const hasAddresses = isIP(host) === Number(family) && isIP(target) === Number(family);
  if (!hasAddresses || Math.max(Number(port), Number(targetPort)) > 65_535) return 'malformed';
  return { length, remote: toRemote(host, Number(port)) };
}

/** The version 1 header line. Port numbers must not have leading zeros. */
const textLine = /^PROXY TCP([46]) ([\da-fA-F.:]+) ([\da-fA-F.:]+) (0|[1-9]\d{0,4}) (0|[1-9]\d{0,4})\r\n$/;

function readBinary(bytes: Uint8Array): ReturnType<typeof readProxyHeader> {
  if (bytes.length < fixedBytes) return 'incomplete';
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const [command, family, protocol] = [view.getUint8(12), view.getUint8(13) >> 4, view.getUint8(13) & 0x0f];
  const length = fixedBytes + view.getUint16(14);
  // 0x20 is LOCAL, for which the family is ignored. 0x21 is PROXY.
  const isKnown = command === 0x20 || (command === 0x21 && family <= 3 && protocol <= 2);
  if (!isKnown || length > binaryBytesMax) return 'malformed';
  if (bytes.length < length) return 'incomplete';
  // Families 1 and 2 are IPv4 and IPv6. With protocol 0 (unspecified), the addresses are ignored.
  if (command === 0x20 || protocol === 0 || (family !== 1 && family !== 2)) return { length, remote: undefined };
  // The source and destination addresses come first, followed by the two ports.
  const portAt = fixedBytes + (family === 1 ? 8 : 32);
  if (length < portAt + 4) return 'malformed';
  const host =
    family === 1
      ? bytes.subarray(fixedBytes, fixedBytes + 4).join('.')
      : Array.from({ length: 8 }, (_, index) => view.getUint16(fixedBytes + 2 * index).toString(16)).join(':');
  return { length, remote: toRemote(host, view.getUint16(portAt)) };
}

/** Formats an address in the same canonical form as the remote address of a socket. */
function toRemote(host: string, port: number): string {
  const canonical = host.includes(':') ? new SocketAddress({ address: host, family: 'ipv6' }).address : host;
  return addressToText({ host: canonical.replace(/^::ffff:(?=\d+\.)/, ''), port });
}
