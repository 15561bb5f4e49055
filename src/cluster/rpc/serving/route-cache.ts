import { ByteReader } from '../../../base/bytes.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import { flagDefine, readCallMetadata, type Route, type RoutedHead } from '../call-metadata.ts';
import type { ServedMethod } from './registration.ts';

/**
 * Reads the metadata of the calls that arrive on one link, for `RpcServer`. A *route* is the names of a service, an
 * instance and a method. The peer sends them with a number, and in later calls only that number, so this class
 * remembers the routes.
 *
 * It also caches the parsed metadata of the last *plain* call on each route. A plain call has no flags, so its metadata
 * is only the version, a zero flags byte, the route number and the remaining time. That time is usually the same as in
 * the last call, and the parsed object is then reused.
 */
export class RouteCache {
  readonly #routes = new Map<number, Route>();
  /** Metadata of the last plain call, by route number. */
  readonly #plainHeads: (FoundHead | undefined)[] = [];
  readonly #version: number;

  /** `version` is the wire version of the link. Metadata of a higher version is malformed. */
  constructor(version: number) {
    this.#version = version;
  }

  /**
   * Reads the metadata of a call and remembers its route. Returns `undefined` when it is malformed or has an unknown
   * route.
   */
  read(payload: PayloadView): FoundHead | undefined {
    const { bytes, metadataStart: start, metadataEnd: end } = payload;
    // `plainBytesMax` allows two bytes for the route and three for the time, which is enough for 2^14 routes and half
    // an hour.
    const isPlain = end - start <= plainBytesMax && bytes[start] === this.#version && bytes[start + 1] === 0;
    return isPlain ? this.#readPlain(bytes, start, end) : this.#readAny(bytes, start, end);
  }

  #readPlain(bytes: Uint8Array, start: number, end: number): FoundHead | undefined {
    // Skip the version and the flags, and read the route number, a varint of one or two bytes.
    let at = start + 2;
    let number = bytes[at++] ?? 0;
    if (number >= 0x80) number = (number & 0x7f) | ((bytes[at++] ?? 0) << 7);
    const cachedHead = this.#plainHeads[number];
    if (cachedHead !== undefined && at < end && isVarint(bytes, at, end, cachedHead.remainingMs)) return cachedHead;
    const head = this.#readAny(bytes, start, end);
    if (head !== undefined && this.#routes.has(number)) this.#plainHeads[number] = head;
    return head;
  }

  #readAny(bytes: Uint8Array, start: number, end: number): FoundHead | undefined {
    const head = readCallMetadata(new ByteReader(bytes, start, end), this.#routes, this.#version);
    if (head === undefined) return undefined;
    // The call may have redefined a route, which invalidates the cached metadata.
    if (((bytes[start + 1] ?? 0) & flagDefine) !== 0) this.#plainHeads.length = 0;
    const { route, remainingMs, depth, headers } = head;
    // With a spread each object would have a hidden class of its own, which makes every access slower.
    return { route, remainingMs, depth, headers, method: undefined, revision: -1 };
  }
}

/** The metadata of a call, with the method that was found for it. */
export interface FoundHead extends RoutedHead, FoundRoute {}

/** A route with its cached method lookup. */
export interface FoundRoute extends Pick<RoutedHead, 'route'> {
  /** The method that `RpcServer` found. */
  method: ServedMethod | undefined;
  /**
   * The revision of the server's registrations at the time of the lookup, or -1 before the first lookup. `method` is
   * valid only while that revision is unchanged.
   */
  revision: number;
}

const plainBytesMax = 7;

/** Says whether the bytes from `at` to `end` are exactly this number as a varint. */
function isVarint(bytes: Uint8Array, at: number, end: number, value: number): boolean {
  let remainingBits = value;
  for (let index = at; index < end; index += 1) {
    const byte = bytes[index] ?? 0;
    if (byte < 0x80) return index === end - 1 && byte === remainingBits;
    if (byte !== ((remainingBits & 0x7f) | 0x80)) return false;
    remainingBits >>>= 7;
  }
  return false;
}
