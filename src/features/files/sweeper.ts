import type { CancelTimer, Clock } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { every } from '../../base/time/every.ts';
import type { NodeStreams } from '../../state/streams/api/engine.ts';
import type { Catalog, PendingContent, StoredFile } from './catalog.ts';
import { ContentStream, contentStreamPrefix } from './content-stream.ts';
import { IdleUploads } from './machine/catalog-rules.ts';

export interface SweeperParts {
  readonly catalog: Catalog;
  readonly streams: NodeStreams;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Whether this node has a registry and a data directory, and so takes part in sweeping. */
  readonly canSweep: () => boolean;
}

const sweepIntervalMs = 15_000;
/**
 * Interval of sweeps while the catalog has no upload or garbage. Sweeps cannot stop entirely, because another node may
 * die in the middle of a removal without this node being notified.
 */
const idleSweepIntervalMs = 600_000;

/**
 * Garbage collector of the file store. The bytes of each upload (a content) have a stream of their own, and an entry in
 * the catalog in the registry. This deletes the contents of abandoned uploads and of replaced or removed files, and
 * streams that the catalog does not list. It runs on all nodes without coordination, because each step is idempotent.
 */
export class Sweeper {
  readonly #parts: SweeperParts;
  readonly #idle = new IdleUploads();
  readonly #disposers: readonly (CancelTimer | Unlisten)[];
  /** Time from which the next sweep is due. 0 means at the next timer tick. */
  #dueAtMs = 0;
  #isSweeping = false;

  constructor(parts: SweeperParts) {
    this.#parts = parts;
    this.#disposers = [
      every(parts.clock, sweepIntervalMs, () => void this.#run()),
      parts.streams.parts.directory.listen((name) =>
        name.startsWith(contentStreamPrefix) ? this.requestSweep() : undefined,
      ),
    ];
  }

  /** Makes the next timer tick run a sweep. */
  requestSweep(): void {
    this.#dueAtMs = 0;
  }

  /**
   * Marks a file or an upload as garbage in the catalog, and deletes its content. An entry whose `keepMs` is 0 is
   * already marked. Resolves with false if the entry has changed meanwhile.
   */
  async discard(entry: StoredFile | PendingContent): Promise<boolean> {
    this.requestSweep();
    const garbage = 'keepMs' in entry && entry.keepMs === 0 ? entry : await this.#parts.catalog.discard(entry);
    if (garbage !== undefined) await this.#runCleanupStep(() => this.#delete(garbage));
    return garbage !== undefined;
  }

  stop(): void {
    for (const end of this.#disposers) end();
  }

  async #delete(garbage: PendingContent): Promise<void> {
    await new ContentStream(this.#parts.streams, contentStreamPrefix + garbage.content).remove();
    await this.#parts.catalog.removeEntry(garbage);
  }

  async #run(): Promise<void> {
    const { clock, canSweep } = this.#parts;
    if (this.#isSweeping || clock.now() < this.#dueAtMs || !canSweep()) return;
    this.#isSweeping = true;
    this.#dueAtMs = clock.now() + idleSweepIntervalMs;
    await this.#runCleanupStep(() => this.#sweep());
    this.#isSweeping = false;
  }

  async #sweep(): Promise<void> {
    const { catalog, streams, clock } = this.#parts;
    // List the streams before the catalog. A content enters the catalog before its stream exists, so a new upload is
    // never mistaken for an orphan.
    const names = [...streams.parts.directory.names()];
    const { contentIdPrefix: mark, files, pending } = await catalog.list();
    if (pending.length > 0) this.requestSweep();
    for (const upload of this.#idle.findIdle(pending, clock.now())) await this.discard(upload);
    // Delete the streams that the catalog does not list, but only those whose id begins with `mark`, a random prefix
    // that each new registry chooses. If the registry was lost and recreated empty, the streams of all earlier files
    // are unlisted. They must stay, because the old registry may still be restored.
    if (mark === undefined) return;
    const listed = new Set([...files, ...pending].map(({ content }) => contentStreamPrefix + content));
    for (const name of names.filter((one) => one.startsWith(contentStreamPrefix + mark) && !listed.has(one))) {
      await this.#runCleanupStep(() => new ContentStream(streams, name).remove());
    }
  }

  /**
   * Runs a cleanup step, and retries in the next round if it fails. It logs only at debug level, because the usual
   * cause is an unavailable node or registry, which is reported elsewhere.
   */
  async #runCleanupStep(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.#parts.logger.debug('the rest of a file could not be deleted; it is retried', { error });
      this.requestSweep();
    }
  }
}
