import { ClusterError } from '../../base/errors.js';
import { checkObject, findTextsFault, withoutUndefined } from '../../base/option-checks.js';
import { utf8Length } from '../../base/text.js';
import { isOfOtherCluster } from '../access/system-names.js';
import type { ContextOptions } from './context-types.js';

/** Names with texts. */
export type Texts = Readonly<Record<string, string>>;

/** Has `meta` as JSON. Every way in removes the headers `scalebus-*` of clients and devices, also on nodes of earlier releases. Bridges remove this one. */
export const metaHeader = 'scalebus-context';

/** Shared and frozen. */
export const noTexts: Texts = Object.freeze({});

/** A quarter of what all headers may have. */
const metaBytesMax = 2048;

/** The `meta` that has arrived. A malformed one does not count. Neither does one beside `via`: a hub node of an earlier release lets an edge set it. */
export function readMeta(headers: Texts): Texts {
  const text = headers[metaHeader];
  if (text === undefined || isOfOtherCluster({ headers })) return noTexts;
  try {
    return toTexts(JSON.parse(text));
  } catch {
    // A program of an earlier release can put anything there.
    return noTexts;
  }
}

/** A frozen object of texts, which is empty if the value is something else. */
export function toTexts(value: unknown): Texts {
  return isTexts(value) ? Object.freeze(value) : noTexts;
}

function isTexts(value: unknown): value is Texts {
  return isObject(value) && Object.values(value).every((text) => typeof text === 'string');
}

/** Throws `invalid-options` or `too-large`. */
export function mergeMeta(outer: Texts, added: NonNullable<ContextOptions['meta']>): Texts {
  checkObject('meta', 'give an object of strings', added);
  const meta = withoutUndefined({ ...outer, ...added });
  const fault = findTextsFault('meta', meta);
  if (fault !== undefined) throw fault;
  const bytes = utf8Length(JSON.stringify(meta));
  if (bytes <= metaBytesMax) return toTexts(meta);
  throw new ClusterError('too-large', `meta takes ${bytes} bytes; at most ${metaBytesMax} are allowed`);
}

/** Replaces the header, so that a program which forwards the headers of an HTTP request does not let its client choose the `meta`. */
export function withMeta(headers: Texts | undefined, meta: Texts): Texts | undefined {
  if (Object.keys(meta).length > 0) return { ...headers, [metaHeader]: JSON.stringify(meta) };
  if (headers?.[metaHeader] === undefined) return headers;
  const { [metaHeader]: _given, ...others } = headers;
  return others;
}

/** The same for a node without contexts. Options that are not sound stay as they are. */
export function withoutMeta<Options extends { readonly headers?: Texts | undefined }>(options: Options): Options {
  if (!areSound(options) || options.headers?.[metaHeader] === undefined) return options;
  return { ...options, headers: withMeta(options.headers, noTexts) };
}

/** False for options that their own check refuses. They stay as they are, so that it still does. */
export function areSound(options: { readonly headers?: Texts | undefined }): boolean {
  return isObject(options) && (options.headers === undefined || isObject(options.headers));
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
