import { createHash } from 'node:crypto';
import type { KeyScope } from '../call-fields.ts';
import type { ClientInterceptor, OutgoingCall } from '../service-types.ts';
import { toReceived } from '../../../io/codec/data-codec.ts';
import { createMsgpackCodec } from '../../../io/codec/msgpack-codec.ts';
import { readField } from '../../../base/errors.ts';
import type { Given, Resolved } from '../../../config/field.ts';
import { callback, duration, size } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';
import { userHeader, viaHeader } from '../../access/system-names.ts';
import { emptyStringMap, readMeta, type StringMap } from '../context-meta.ts';
import { clockFields, createMethodFilter, selectionFields } from './method-filter.ts';

const cacheOptions = methodOptions({
  ...selectionFields,
  ...clockFields,
  /** How long a response is used, from the start of its call. */
  ttlMs: duration({ required: true, hasFractions: true }),
  /** Memory for responses. Above it, the oldest are removed. */
  bytesMax: size({ defaultValue: '16MiB' }),
  /**
   * Returns the scope within which responses are shared, such as a user or a tenant. If it returns no string, calls
   * need the same headers and the same `meta`, the strings of their request context.
   */
  keyScope: callback<KeyScope>(),
});

/** Options of `cacheCalls`. */
export interface CacheCallsOptions extends Given<typeof cacheOptions> {}

/** A client interceptor that caches responses. */
export interface CallCache extends ClientInterceptor {
  /** Forgets all responses, also those of calls that are still running. */
  clear(): void;
  /** Returns the counters. `hits` are the calls that got a response without being sent. */
  stats(): { readonly hits: number; readonly misses: number; readonly bytes: number };
}

/**
 * Serves repeated calls from memory. Calls are equal if they have the same method, input and headers, and the same
 * options that select an instance. Errors, streams and calls with an idempotency key are not cached. Throws
 * `invalid-options`.
 */
export function cacheCalls(options: CacheCallsOptions): CallCache {
  const {
    methods,
    ttlMs,
    bytesMax,
    now = () => performance.now(),
    keyScope = () => undefined,
  } = cacheOptions.read('cacheCalls', options);
  const isSelected = createMethodFilter(methods);
  const cache = new ResponseCache({ ttlMs, bytesMax, now, keyScope });
  const interceptor: ClientInterceptor = (call, next) =>
    call.kind === 'call' &&
    isSelected(call) &&
    call.options.idempotencyKey === undefined &&
    call.options.signal?.aborted !== true
      ? cache.get(call, next)
      : next(call);
  return Object.assign(interceptor, { clear: () => cache.clear(), stats: () => cache.stats() });
}

/** Estimated memory of an entry beside its key and response. */
const entryBytes = 400;

type Settings = Required<Omit<Resolved<typeof cacheOptions>, 'methods'>>;
type Next = Parameters<ClientInterceptor>[1];

interface Entry {
  readonly expiresAt: number;
  /** The response as bytes, so that no caller can mutate the response of another. */
  readonly answer: Promise<Uint8Array>;
  /** Accounted size of the entry. 0 while the call is running. */
  bytes: number;
}

/**
 * The storage behind `cacheCalls`. An entry is added when its call starts, so that equal calls can share one request
 * while it runs.
 */
class ResponseCache {
  readonly #settings: Settings;
  readonly #codec = createMsgpackCodec();
  /** Entries by key, in the order in which they expire. */
  readonly #entries = new Map<string, Entry>();
  readonly #stats = { hits: 0, misses: 0, bytes: 0 };

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  async get(call: OutgoingCall, next: Next): Promise<unknown> {
    const key = this.#keyOf(call);
    const entry = this.#entries.get(key);
    // A caller with its own deadline or signal cannot join a running call, which would ignore them.
    const mayJoinRunningCall = (call.options.signal ?? call.options.timeoutMs ?? call.options.timeout) === undefined;
    const isUsable =
      entry !== undefined && entry.expiresAt > this.#settings.now() && (entry.bytes > 0 || mayJoinRunningCall);
    const bytes = await (isUsable
      ? this.#awaitCached(entry, () => this.#load(key, call, next))
      : this.#load(key, call, next));
    return this.#codec.decode(new Uint8Array(bytes));
  }

  clear(): void {
    this.#entries.clear();
    this.#stats.bytes = 0;
  }

  stats(): ReturnType<CallCache['stats']> {
    return { ...this.#stats };
  }

  #keyOf({ service, method, input, options }: OutgoingCall): string {
    const { headers, node, instanceId, tags, key } = options;
    const bytes = this.#codec.encode([service, method, input, this.#callerKeyOf(headers), node, instanceId, tags, key]);
    return createHash('sha256').update(bytes).digest('base64');
  }

  /**
   * The part of the cache key that identifies the caller: the result of `keyScope` with the user and `via` headers, or
   * else all headers. So responses are never shared between two users, or between calls that came through different
   * connected clusters, which `via` names.
   */
  #callerKeyOf(headers: StringMap = emptyStringMap): unknown {
    const scope: unknown = this.#settings.keyScope({ meta: readMeta(headers), headers });
    return typeof scope === 'string' ? [scope, headers[userHeader], headers[viaHeader]] : headers;
  }

  async #awaitCached(entry: Entry, load: () => Promise<Uint8Array>): Promise<Uint8Array> {
    try {
      const response = await entry.answer;
      this.#stats.hits += 1;
      return response;
    } catch (error) {
      // The first caller cancelled, which must not fail the second.
      if (readField(error, 'code') === 'cancelled') return load();
      throw error;
    }
  }

  async #load(key: string, call: OutgoingCall, next: Next): Promise<Uint8Array> {
    this.#stats.misses += 1;
    const expiresAt = this.#settings.now() + this.#settings.ttlMs;
    // Pass the input as a remote handler would get it. A local one must not see data that the key omits, such as
    // private fields.
    const sent = { ...call, input: toReceived(call.input) };
    const response = Promise.resolve(next(sent)).then((value) => new Uint8Array(this.#codec.encode(value)));
    const entry = { expiresAt, answer: response, bytes: 0 };
    this.#remove(key);
    this.#entries.set(key, entry);
    const [result] = await Promise.allSettled([response]);
    // The entry was cleared, evicted or replaced while the call was running.
    if (this.#entries.get(key) !== entry) return response;
    // A failed call counts as infinitely large, so that it is removed below.
    const bytes = result.status === 'fulfilled' ? entryBytes + key.length + result.value.length : Infinity;
    if (bytes > this.#settings.bytesMax) this.#remove(key);
    else this.#commit(entry, bytes);
    return response;
  }

  #commit(entry: Entry, bytes: number): void {
    entry.bytes = bytes;
    this.#stats.bytes += bytes;
    if (this.#stats.bytes <= this.#settings.bytesMax) return;
    // Evict a batch, because each new iteration of a Map has to skip its deleted entries again.
    for (const key of this.#entries.keys()) {
      if (this.#stats.bytes <= this.#settings.bytesMax * 0.9) return;
      this.#remove(key);
    }
  }

  #remove(key: string): void {
    this.#stats.bytes -= this.#entries.get(key)?.bytes ?? 0;
    this.#entries.delete(key);
  }
}
