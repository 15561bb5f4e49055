import type { CancelTimer, Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { hashText } from '../../base/hash.ts';
import { Listeners } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { Secrets } from '../../base/secrets.ts';
import { every } from '../../base/time/every.ts';
import { retryPauseMs } from '../../base/time/retry.ts';
import { createFairSerializer } from '../../base/time/serializer.ts';
import { sleep, waitUntil } from '../../base/time/waiting.ts';
import { majorityMs } from '../../base/time/cautious-time.ts';
import type { NodeStreams } from '../../state/streams/api/engine.ts';
import type { HubAccess } from '../edge/api/hub-files.ts';
import { hubCacheStreamPrefix } from './api/hub-cache-streams.ts';
import { ContentStream } from './content-stream.ts';
import type { DiskReserve } from './disk-reserve.ts';
import { isRetryable } from './files-caller.ts';
import { Lanes } from './lanes.ts';
import { verifySignedToken, createSignedToken, noContentError, parseSignedToken } from './signed-urls.ts';
import { partBytes, type Seal } from './wires.ts';

export interface HubCacheDeps {
  /** Name of this node. */
  readonly self: string;
  readonly streams: NodeStreams;
  readonly hub: () => NonNullable<HubAccess['files']>;
  readonly bytesMax: number;
  /** Checks that the disk has room, before a download and before each write. */
  readonly reserve: DiskReserve;
  readonly clock: Clock;
  readonly secrets: Secrets;
  readonly logger: Logger;
}

/** One cached file content. */
interface CacheEntry {
  readonly content: string;
  readonly stream: ContentStream;
  /** Aborted when the entry is dropped or the cache stops. */
  readonly abortController: AbortController;
  /** Notifies waiting readers when `readyParts` changes or the entry is aborted. */
  readonly changes: Listeners<undefined>;
  size: number;
  /**
   * Metadata and signing key. For an incomplete entry from before a restart, it is missing until it is fetched from the
   * hub.
   */
  seal: Seal | undefined;
  /** Number of parts that may be served. The last part counts only once the checksum is verified. */
  readyParts: number;
  state: 'resting' | 'fetching' | 'complete';
  usedAtMs: number;
}

const entriesMax = 100;
const [cleanupIntervalMs, unusedTtlMs] = [60_000, 7 * 86_400_000];
/** Time for which a device waits for a part, and the delay between two attempts to fetch it. */
const [partTimeoutMs, retryMs] = [60_000, 2000];
/** Time for which a content that could not be stored is not fetched again. */
const failureTtlMs = 60_000;
/** Maximum number of tokens of unknown contents that wait to be checked at the hub: for one requester, and in total. */
const [requesterLookupsMax, lookupsMax] = [1000, 10_000];

/**
 * On-disk cache of the hub's files on one edge node, so that a file crosses the link once however many devices download
 * it. A *content* is the bytes of one version of a file, and is stored in *parts* of 256 KiB. Its *seal* has its
 * metadata, and the key that signs the tokens (`ticket`) of its URLs.
 *
 * `open` fetches the seal of an unknown content from the hub, so later tokens are verified without the hub. The first
 * `part` call starts the download, and each part is served as soon as it has arrived.
 *
 * States of an entry:
 * - `resting`: incomplete, and no download is running.
 * - `fetching`: downloading. It resumes after a lost link while a device waits.
 * - `complete`: all parts are stored, and the hash is verified.
 *
 * The last part is never served before the hash is verified. The cache is limited by `bytesMax` and `entriesMax`, and
 * evicts the least recently used entries.
 */
export class HubCache {
  readonly #deps: HubCacheDeps;
  readonly #entries = new Map<string, CacheEntry>();
  /** Recent permanent download errors by content id. */
  readonly #recentFailures = new BoundedMap<string, { readonly error: unknown; readonly untilMs: number }>(entriesMax);
  readonly #serialize = createFairSerializer();
  readonly #reads = new Lanes(4);
  /** Number of queued seal requests by requester. */
  readonly #lookups = new Map<string, number>();
  #lookupCount = 0;
  #stopCleanup: CancelTimer | undefined;

  constructor(deps: HubCacheDeps) {
    this.#deps = deps;
  }

  /** Loads the entries from before a restart. */
  async start(): Promise<void> {
    const { streams, clock, logger } = this.#deps;
    for (const name of streams.local?.names().filter((one) => one.startsWith(hubCacheStreamPrefix)) ?? []) {
      // The name of a stream is `scalebus-file-of-hub.CONTENT.HASH`, where the hash identifies this node.
      const entry = this.#add(name.split('.')[1] ?? '', name);
      try {
        const { size, parts, seal } = await entry.stream.readEnd();
        Object.assign(entry, { size }, seal && { seal, readyParts: parts, state: 'complete' });
      } catch (error) {
        logger.warn('the copy of a file of the hub cannot be read, and is deleted', { stream: name, error });
        await this.#drop(entry);
      }
    }
    this.#stopCleanup = every(clock, cleanupIntervalMs, () => void this.#cleanUp());
  }

  stop(): void {
    this.#stopCleanup?.();
    for (const entry of this.#entries.values()) {
      abortEntry(entry, new ClusterError('unavailable', 'this node of the edge stops'));
    }
  }

  async open({
    ticket: tokenText,
    asker: requester,
  }: {
    readonly ticket: string;
    readonly asker: string;
  }): Promise<Seal> {
    const { secrets, clock } = this.#deps;
    const token = parseSignedToken(tokenText);
    const seal = this.#entries.get(token.content)?.seal ?? (await this.#fetchSeal(token.content, tokenText, requester));
    // `majorityMs` is the wall-clock time by the majority of the nodes, so one wrong clock cannot decide the expiry.
    verifySignedToken(secrets, token, seal.key, majorityMs(clock));
    this.#touchEntry(token.content);
    return seal;
  }

  async part({ content, index }: { readonly content: string; readonly index: number }): Promise<Uint8Array> {
    const entry = this.#touchEntry(content);
    const { signal } = entry.abortController;
    const isReadyOrAborted = (): boolean => index < entry.readyParts || signal.aborted;
    if (entry.state === 'resting') void this.#fetch(entry);
    if (!(await waitUntil(this.#deps.clock, partTimeoutMs, isReadyOrAborted, (done) => entry.changes.add(done)))) {
      throw new ClusterError('unavailable', 'the hub has not sent this part of the file yet: try again');
    }
    signal.throwIfAborted();
    try {
      return await this.#reads.run(content, () => entry.stream.readPart(index));
    } catch (error) {
      // Drop the entry, so that the next request fetches it again.
      if (!isRetryable(error)) await this.#drop(entry);
      throw error;
    }
  }

  #touchEntry(content: string): CacheEntry {
    const entry = this.#entries.get(content);
    if (entry === undefined) throw this.#findRecentFailure(content) ?? noContentError();
    entry.usedAtMs = this.#deps.clock.now();
    return entry;
  }

  #findRecentFailure(content: string): ClusterError | undefined {
    const failure = this.#recentFailures.get(content);
    if (failure === undefined || this.#deps.clock.now() >= failure.untilMs) return undefined;
    return ClusterError.from(failure.error, 'internal');
  }

  /**
   * Fetches the seal of an unknown content from the hub. Anybody can cause such a lookup with a made-up token, so only
   * one is sent at a time, and the requesters take turns. A client that sends many invalid tokens can therefore not
   * saturate the link, and delays the lookup of another client by only one round trip.
   */
  async #fetchSeal(content: string, token: string, requester: string): Promise<Seal> {
    const requesterLookups = this.#lookups.get(requester) ?? 0;
    // The second half of the total limit is reserved for requesters that have no lookup yet.
    if (
      requesterLookups >= requesterLookupsMax ||
      (requesterLookups > 0 && this.#lookupCount >= lookupsMax / 2) ||
      this.#lookupCount >= lookupsMax
    ) {
      throw new ClusterError('overloaded', 'too many unknown tickets wait for the hub: try again');
    }
    this.#adjustLookupCount(requester, 1);
    try {
      return await this.#serialize(
        requester,
        async () => this.#entries.get(content)?.seal ?? this.#addFromHub(content, token),
      );
    } finally {
      this.#adjustLookupCount(requester, -1);
    }
  }

  #adjustLookupCount(requester: string, change: number): void {
    const count = (this.#lookups.get(requester) ?? 0) + change;
    this.#lookupCount += change;
    if (count === 0) this.#lookups.delete(requester);
    else this.#lookups.set(requester, count);
  }

  async #addFromHub(content: string, token: string): Promise<Seal> {
    const refusal = this.#findRecentFailure(content);
    if (refusal !== undefined) throw refusal;
    const seal = await this.#deps.hub().describe(token);
    if (!this.#entries.has(content)) {
      await this.#makeSpace(seal);
      await this.#deps.reserve.check(seal.size);
    }
    const name = `${hubCacheStreamPrefix}${content}.${hashText(this.#deps.self) >>> 0}`;
    Object.assign(this.#entries.get(content) ?? this.#add(content, name), { seal, size: seal.size });
    return seal;
  }

  #add(content: string, name: string): CacheEntry {
    const { streams, clock } = this.#deps;
    const entry: CacheEntry = {
      content,
      stream: new ContentStream(streams, name),
      abortController: new AbortController(),
      changes: new Listeners(),
      size: 0,
      seal: undefined,
      readyParts: 0,
      state: 'resting',
      usedAtMs: clock.now(),
    };
    this.#entries.set(content, entry);
    return entry;
  }

  /**
   * Evicts the least recently used entries until a new file fits. Throws instead of evicting one that was used within
   * `partTimeoutMs`, because two concurrent downloads would otherwise keep evicting each other.
   */
  async #makeSpace({ name, size }: Seal): Promise<void> {
    const { bytesMax, clock } = this.#deps;
    const entries = [...this.#entries.values()].toSorted((left, right) => left.usedAtMs - right.usedAtMs);
    while (entries.length >= entriesMax || entries.reduce((sum, entry) => sum + entry.size, size) > bytesMax) {
      const oldest = entries.shift();
      if (size > bytesMax || oldest === undefined || clock.now() - oldest.usedAtMs < partTimeoutMs) {
        const text = `the edge has no space for file ${name} of its hub: raise the option files.hubMax`;
        throw new ClusterError(size > bytesMax ? 'too-large' : 'overloaded', text);
      }
      await this.#drop(oldest);
    }
  }

  /** Downloads a content. Resumes after a lost link for as long as a device waits. */
  async #fetch(entry: CacheEntry): Promise<void> {
    const { clock, logger } = this.#deps;
    entry.state = 'fetching';
    const hasEnded = (): boolean => entry.abortController.signal.aborted;
    while (entry.seal !== undefined && !hasEnded() && clock.now() - entry.usedAtMs <= partTimeoutMs) {
      try {
        await this.#transfer(entry, entry.seal);
        return;
      } catch (error) {
        if (hasEnded()) return;
        if (isRetryable(error)) {
          logger.debug('the transfer of a file from the hub was interrupted', { file: entry.seal.name, error });
          await sleep(clock, retryPauseMs(clock, { budget: 'files', pause: retryMs }, error));
        } else {
          logger.warn('a file of the hub could not be fetched', { file: entry.seal.name, error });
          this.#recentFailures.set(entry.content, { error, untilMs: clock.now() + failureTtlMs });
          await this.#drop(entry, error);
        }
      }
    }
    entry.state = 'resting';
  }

  async #transfer(entry: CacheEntry, seal: Seal): Promise<void> {
    const { stream, changes } = entry;
    const partCount = Math.ceil(seal.size / partBytes);
    const setReady = (ready: number): void => {
      entry.readyParts = ready;
      changes.tell(undefined);
    };
    await stream.create({ copies: 1 });
    // Resume after the parts that are already stored. The last part is not marked ready until the hash is verified.
    let from = Math.min(partCount, await stream.countRecords());
    setReady(Math.min(from, partCount - 1));
    const request = { ticket: this.#createToken(entry, seal), from };
    for await (const part of from < partCount ? this.#deps.hub().read(request, entry.abortController.signal) : []) {
      await this.#deps.reserve.append(stream, from, [part]);
      from += 1;
      setReady(Math.min(from, partCount - 1));
    }
    if ((await stream.measure()).sha256 !== seal.sha256) {
      throw new ClusterError('damaged', `file ${seal.name} has come from the hub with another SHA-256`);
    }
    await stream.append(partCount, [seal]);
    entry.state = 'complete';
    setReady(partCount);
  }

  #createToken({ content }: CacheEntry, { key }: Seal): string {
    return createSignedToken(this.#deps.secrets, content, key, this.#deps.clock.wallMs() + unusedTtlMs);
  }

  /**
   * Deletes the entries that were not used for `unusedTtlMs`. For each entry that was used since the last cleanup, it
   * checks whether the hub still has the file, and deletes the entry if not.
   */
  async #cleanUp(): Promise<void> {
    const { clock, logger } = this.#deps;
    for (const entry of this.#entries.values()) {
      const idleMs = clock.now() - entry.usedAtMs;
      try {
        if (idleMs >= unusedTtlMs) await this.#drop(entry);
        else if (idleMs <= cleanupIntervalMs && entry.seal) {
          await this.#deps.hub().describe(this.#createToken(entry, entry.seal));
        }
      } catch (error) {
        if (readField(error, 'code') === 'not-found') await this.#drop(entry);
        else logger.debug('the hub did not say whether it still has a file', { error });
      }
    }
  }

  async #drop(entry: CacheEntry, why: unknown = noContentError()): Promise<void> {
    if (this.#entries.get(entry.content) !== entry) return;
    this.#entries.delete(entry.content);
    abortEntry(entry, why);
    await entry.stream.remove().catch((error: unknown) => {
      const text = 'the copy of a file of the hub could not be deleted: remove its stream';
      this.#deps.logger.warn(text, { stream: entry.stream.name, error });
    });
  }
}

function abortEntry(entry: CacheEntry, why: unknown): void {
  entry.abortController.abort(why);
  entry.changes.tell(undefined);
}
