import type { NamedOption, OptionName, ParsedPacket } from 'coap-packet';

/** A response without the fields that come from its request. */
export interface CoapResponse {
  readonly code: string;
  readonly options?: readonly NamedOption[];
  readonly payload?: Uint8Array | string | undefined;
}

/** The options Block1 and Block2 of RFC 7959. */
export interface Block {
  readonly index: number;
  readonly hasMore: boolean;
  readonly size: number;
}

/** The largest block. */
export const blockBytesMax = 1024;

/** Returns all values of a repeatable option as strings. */
export function readStrings({ options }: ParsedPacket, name: OptionName): string[] {
  return options.filter((option) => option.name === name).map(({ value }) => value.toString());
}

/** Returns the value of a numeric option. */
export function findNumber({ options }: ParsedPacket, name: OptionName): number | undefined {
  return options
    .find((option) => option.name === name)
    ?.value.subarray(0, 4)
    .reduce((sum, byte) => sum * 256 + byte, 0);
}

/** Encodes a numeric option in as few bytes as possible. */
export function numberOption(name: OptionName, number: number): NamedOption {
  const bytes: number[] = [];
  for (let rest = number; rest > 0; rest = Math.floor(rest / 256)) bytes.unshift(rest % 256);
  return { name, value: Buffer.from(bytes) };
}

/** Decodes a block option. The reserved size 2048 is read as `blockBytesMax`. */
export function findBlock(packet: ParsedPacket, name: 'Block1' | 'Block2'): Block | undefined {
  const value = findNumber(packet, name);
  if (value === undefined) return undefined;
  // The lowest three bits are the size exponent, the next bit is "more", and the remaining bits are the index.
  return { index: value >>> 4, hasMore: (value & 8) !== 0, size: Math.min(16 << (value & 7), blockBytesMax) };
}

/** Encodes a block option. */
export function blockOption(name: 'Block1' | 'Block2', { index, hasMore, size }: Block): NamedOption {
  return numberOption(name, index * 16 + (hasMore ? 8 : 0) + Math.log2(size) - 4);
}

/**
 * Whether a request has a critical option that is not supported. The parser names an unknown option by its number, and
 * critical options have odd numbers.
 */
export function hasUnknownOption({ options }: ParsedPacket): boolean {
  return options.some(({ name }) => unsupported.has(name) || Number(name) % 2 === 1);
}

const unsupported: ReadonlySet<unknown> = new Set([
  'If-Match',
  'If-None-Match',
  'OSCORE',
  'Q-Block1',
  'Q-Block2',
  'Proxy-Uri',
  'Proxy-Scheme',
]);
