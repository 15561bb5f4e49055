import type { Access } from '../../cluster/access/api.ts';
import type { RpcManager } from '../../cluster/rpc/rpc-manager.ts';
import type { Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { findRendezvous } from '../../base/rendezvous.ts';
import type { Secrets } from '../../base/secrets.ts';
import { majorityMs } from '../../base/time/cautious-time.ts';
import type { NodeStreams } from '../../state/streams/api/engine.ts';
import { ContentStream, contentStreamPrefix } from './content-stream.ts';
import { Lanes } from './lanes.ts';
import { verifySignedToken, noContentError, parseSignedToken, type SignedToken } from './signed-urls.ts';
import { hubCacheContract, partBytes, type Seal } from './wires.ts';

/** A file content that was opened with a signed token. It can be read to its end even after the token has expired. */
export interface OpenContent extends Seal {
  /** Reads one part. The caller MUST NOT modify the bytes. */
  readPart(index: number): Promise<Uint8Array>;
}

export interface SignedContentsDeps {
  readonly streams: NodeStreams;
  readonly rpc: RpcManager;
  readonly clock: Clock;
  readonly secrets: Secrets;
  readonly access: Pick<Access, 'findTenant'>;
}

/**
 * Loads the parts of a content. `check` runs before each read, even if the part is cached. A reader often reads the
 * same part several times in a row, and `hasChangedPart` is true for its first read after it has moved to another one.
 */
interface PartSource {
  readonly check?: (hasChangedPart: boolean) => Promise<void>;
  readonly load: (index: number) => Promise<Uint8Array>;
}

/** Size of the part cache: 16 MiB, so that a fleet that downloads a typical firmware reads the disk only once. */
const cachedPartsMax = 64;
const cachedSealsMax = 5000;
/** Maximum number of parts that are read from streams concurrently. */
const concurrentReadsMax = 4;
/** Timeout of calls to an edge's cache. It is longer than the time that the cache waits for a part from the hub. */
const edgeCallMs = 70_000;

/**
 * Gives read access to a file for the token of a signed URL. HTTP downloads, devices and edges all read through this
 * class, which works without the registry.
 *
 * A token names a *content*: the bytes of one version of a file. They are stored in a stream, in *parts* of 256 KiB,
 * followed by a *seal* with the metadata and the signing key. Parts and seals are cached here. On an edge, a token for
 * an unknown content is assumed to refer to a file of the hub.
 */
export class SignedContents {
  readonly #deps: SignedContentsDeps;
  readonly #sealCache = new BoundedMap<string, Promise<Seal>>(cachedSealsMax);
  readonly #partCache = new BoundedMap<string, Promise<Uint8Array>>(cachedPartsMax);
  /** For each content that is larger than the cache, the reader that last read a part. */
  readonly #lastReaders = new BoundedMap<string, OpenContent>(cachedPartsMax);
  readonly #readLimit = new Lanes(concurrentReadsMax);

  constructor(deps: SignedContentsDeps) {
    this.#deps = deps;
  }

  /**
   * Verifies a token and opens its content. `requester` is the client's address or device name, by which an edge
   * schedules its requests to the hub fairly. Rejects with `not-found`, or with `unauthorized` if the token has expired
   * or its tenant is suspended.
   */
  async open(tokenText: string, requester: string): Promise<OpenContent> {
    const { streams, secrets, clock, access } = this.#deps;
    const token = parseSignedToken(tokenText);
    const stream = new ContentStream(streams, contentStreamPrefix + token.content);
    // If the file was removed while this node was down, the node still believes that its stream exists. `forgetRemoved`
    // corrects that, so that `isKnown` can be trusted.
    await streams.forgetRemoved(stream.name);
    if (!stream.isKnown) return this.#openAtEdge(token, { ticket: tokenText, asker: requester });
    const seal = await loadCached(this.#sealCache, stream.name, async () => {
      const found = (await stream.readEnd().catch(rethrowWithoutStreamName)).seal;
      if (found === undefined) throw noContentError();
      return found;
    });
    // `majorityMs` is the wall-clock time by the majority of the nodes, so one wrong clock cannot decide the expiry.
    verifySignedToken(secrets, token, seal.key, majorityMs(clock));
    // A tenant has a `phase` only while it is not active.
    if (seal.tenant !== undefined && access.findTenant(seal.tenant)?.phase !== undefined) {
      throw new ClusterError('unauthorized', 'the tenant of this file is suspended');
    }
    return this.#createReader(token.content, seal, {
      async check(hasChangedPart) {
        // Check that the file still exists, because cached parts outlive it.
        if (hasChangedPart) await streams.forgetRemoved(stream.name);
        if (!stream.isKnown) throw noContentError();
      },
      load: (index) => this.#readLimit.run(token.content, () => stream.readPart(index).catch(rethrowWithoutStreamName)),
    });
  }

  /**
   * Creates a reader for one download.
   *
   * A single download of a file that is larger than the cache would evict the parts of all other files, although nobody
   * reads its own parts again. Those parts would also stay in memory long enough for garbage to pile up to several
   * times the cache size. So such a reader removes each part from the cache when it moves on, unless another reader of
   * the same content was active meanwhile and may still need it.
   */
  #createReader(content: string, seal: Seal, { check, load }: PartSource): OpenContent {
    const isLarge = seal.size > cachedPartsMax * partBytes;
    let [lastIndex, isOnlyReader] = [-1, true];
    const readPart = async (index: number): Promise<Uint8Array> => {
      const hasChangedPart = lastIndex >= 0 && index !== lastIndex;
      if (isLarge) {
        // `isOnlyReader` stays true while no other reader touches this content, and is reset to true for each new part.
        // `lastIndex` is -1 before the first read.
        isOnlyReader &&= lastIndex < 0 || this.#lastReaders.get(content) === reader;
        this.#lastReaders.set(content, reader);
        if (hasChangedPart && isOnlyReader) this.#partCache.delete(`${content} ${lastIndex}`);
        isOnlyReader ||= hasChangedPart;
      }
      lastIndex = index;
      await check?.(hasChangedPart);
      return loadCached(this.#partCache, `${content} ${index}`, () => load(index));
    };
    const reader = { ...seal, readPart };
    return reader;
  }

  /**
   * On an edge, opens a file of the hub through the edge's cache. The content id decides which node caches it, so the
   * file is fetched from the hub only once, whichever nodes the devices are connected to.
   */
  async #openAtEdge({ content }: SignedToken, request: { ticket: string; asker: string }): Promise<OpenContent> {
    const { rpc } = this.#deps;
    const nodes = rpc.instances(hubCacheContract.name).map(({ node }) => node);
    const node = nodes[findRendezvous(content, nodes)];
    if (node === undefined) throw noContentError();
    const [client, options] = [rpc.client(hubCacheContract), { node, timeoutMs: edgeCallMs }];
    const seal = await client.open(request, options);
    return this.#createReader(content, seal, { load: (index) => client.part({ content, index }, options) });
  }
}

/**
 * Returns up to `length` bytes of a part, starting at `offset`, which is relative to the whole content. Throws
 * `damaged` if the part ends before that.
 */
export function slicePart(part: Uint8Array, offset: number, length: number): Uint8Array {
  const start = offset % partBytes;
  if (start >= part.length) throw new ClusterError('damaged', 'a part of the file is too short');
  return part.subarray(start, start + length);
}

/** Loads a value through a cache. Concurrent callers share one load, and failures are not cached. */
function loadCached<Value>(
  cache: BoundedMap<string, Promise<Value>>,
  key: string,
  load: () => Promise<Value>,
): Promise<Value> {
  const cached = cache.get(key);
  const value = cached ?? load();
  cache.set(key, value);
  if (cached === undefined) value.catch(() => cache.get(key) === value && cache.delete(key));
  return value;
}

/** Replaces the `not-found` error of a stream, so that a client cannot distinguish it from that of an invalid token. */
function rethrowWithoutStreamName(error: unknown): never {
  throw readField(error, 'code') === 'not-found' ? noContentError() : error;
}
