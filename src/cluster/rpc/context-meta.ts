/**
 * Validates and transports `meta`, the strings of a request context (`node.context`), such as a tenant id. They travel
 * in one header with the calls and events that code sends in that context, and are restored for the handlers. Only
 * programs on nodes may set them, never external clients.
 */
import { ClusterError } from '../../base/errors.ts';
import { findStringMapError, withoutUndefined } from '../../base/option-checks.ts';
import { utf8Length } from '../../base/text.ts';
import { isFromOtherCluster } from '../access/system-names.ts';
import type { ContextOptions } from './context-types.ts';

export type StringMap = Readonly<Record<string, string>>;

/**
 * The header that carries a context's `meta` as JSON. Every entry point strips the `scalebus-*` headers of clients and
 * devices. Bridges strip this one.
 */
export const metaHeader = 'scalebus-context';

export const emptyStringMap: StringMap = Object.freeze({});

/** Maximum size of `meta` as JSON: a quarter of the limit for all headers. */
const metaBytesMax = 2048;

/**
 * Reads `meta` from received headers. It is ignored if it is malformed, or if the message came from another cluster, which
 * this one does not trust to set it.
 */
export function readMeta(headers: StringMap): StringMap {
  const text = headers[metaHeader];
  if (text === undefined || isFromOtherCluster({ headers })) return emptyStringMap;
  try {
    return toStringMap(JSON.parse(text));
  } catch {
    // A program can set the header itself, to any string.
    return emptyStringMap;
  }
}

/** Freezes and returns the value if it is an object of strings. Otherwise returns an empty one. */
export function toStringMap(value: unknown): StringMap {
  return isStringMap(value) ? Object.freeze(value) : emptyStringMap;
}

function isStringMap(value: unknown): value is StringMap {
  return isObject(value) && Object.values(value).every((text) => typeof text === 'string');
}

/** Merges `added` into `outer`; an `undefined` value removes its key. Throws `invalid-options` or `too-large`. */
export function mergeMeta(outer: StringMap, added: NonNullable<ContextOptions['meta']>): StringMap {
  const meta = withoutUndefined({ ...outer, ...added });
  const error = findStringMapError('meta', meta);
  if (error !== undefined) throw error;
  const bytes = utf8Length(JSON.stringify(meta));
  if (bytes <= metaBytesMax) return toStringMap(meta);
  throw new ClusterError('too-large', `meta takes ${bytes} bytes; at most ${metaBytesMax} are allowed`);
}

/**
 * Sets the `meta` header, or removes it if `meta` is empty. An existing header is never preserved, so that a program
 * which forwards the headers of an HTTP request does not let its client choose the `meta`.
 */
export function withMeta(headers: StringMap | undefined, meta: StringMap): StringMap | undefined {
  if (Object.keys(meta).length > 0) return { ...headers, [metaHeader]: JSON.stringify(meta) };
  if (headers?.[metaHeader] === undefined) return headers;
  const { [metaHeader]: _given, ...others } = headers;
  return others;
}

/** Removes the `meta` header, on a node without context propagation. Malformed options are returned unchanged. */
export function withoutMeta<Options extends { readonly headers?: StringMap | undefined }>(options: Options): Options {
  if (!areWellFormed(options) || options.headers?.[metaHeader] === undefined) return options;
  return { ...options, headers: withMeta(options.headers, emptyStringMap) };
}

/**
 * False if the options or their headers are not objects. Callers leave such options unchanged, so that validation still
 * rejects them.
 */
export function areWellFormed(options: { readonly headers?: StringMap | undefined }): boolean {
  return isObject(options) && (options.headers === undefined || isObject(options.headers));
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
