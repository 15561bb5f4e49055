import type { CancelTimer, Clock } from '../../base/clock.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import { every } from '../../base/time/every.js';
import type { NodeStreams } from '../../state/streams/api/engine.js';
import type { Catalog, Pending, StoredFile } from './catalog.js';
import { ContentStream, contentStreamStart } from './content-stream.js';
import { IdleUploads } from './machine/catalog-rules.js';

/** What a sweeper works with. */
export interface SweeperParts {
  readonly catalog: Catalog;
  readonly streams: NodeStreams;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Says whether this node can reach a registry, and has a data folder. */
  readonly isInCharge: () => boolean;
}

const roundMs = 15_000;
/** A node that has died between two steps may have left no sign, so a quiet catalog is read too. */
const quietRoundMs = 600_000;

/** Deletes the contents that belong to no file. All nodes do the same, and each step may be repeated. */
export class Sweeper {
  readonly #parts: SweeperParts;
  readonly #idle = new IdleUploads();
  readonly #ends: readonly (CancelTimer | Unlisten)[];
  #dueAtMs = 0;
  #isSweeping = false;

  constructor(parts: SweeperParts) {
    this.#parts = parts;
    this.#ends = [
      every(parts.clock, roundMs, () => void this.#run()),
      parts.streams.parts.directory.listen((name) => (name.startsWith(contentStreamStart) ? this.wake() : undefined)),
    ];
  }

  /** The next round reads the catalog. */
  wake(): void {
    this.#dueAtMs = 0;
  }

  /** Takes an entry out of use and deletes its content. Resolves with false if the entry has changed meanwhile. */
  async discard(entry: StoredFile | Pending): Promise<boolean> {
    this.wake();
    const waste = 'keepMs' in entry && entry.keepMs === 0 ? entry : await this.#parts.catalog.discard(entry);
    if (waste !== undefined) await this.#tryTo(() => this.#delete(waste));
    return waste !== undefined;
  }

  stop(): void {
    for (const end of this.#ends) end();
  }

  async #delete(waste: Pending): Promise<void> {
    await new ContentStream(this.#parts.streams, contentStreamStart + waste.content).remove();
    await this.#parts.catalog.forget(waste);
  }

  async #run(): Promise<void> {
    const { clock, isInCharge } = this.#parts;
    if (this.#isSweeping || clock.now() < this.#dueAtMs || !isInCharge()) return;
    this.#isSweeping = true;
    this.#dueAtMs = clock.now() + quietRoundMs;
    await this.#tryTo(() => this.#sweep());
    this.#isSweeping = false;
  }

  async #sweep(): Promise<void> {
    const { catalog, streams, clock } = this.#parts;
    // First, because the catalog lists a content before its stream exists.
    const names = [...streams.parts.directory.names()];
    const { mark, files, pending } = await catalog.list();
    if (pending.length > 0) this.wake();
    for (const upload of this.#idle.findIdle(pending, clock.now())) await this.discard(upload);
    // The streams of another registry stay, because that one may come back.
    if (mark === undefined) return;
    const listed = new Set([...files, ...pending].map(({ content }) => contentStreamStart + content));
    for (const name of names.filter((one) => one.startsWith(contentStreamStart + mark) && !listed.has(one))) {
      await this.#tryTo(() => new ContentStream(streams, name).remove());
    }
  }

  /** The usual cause of a failure is a node or a registry that is away, which is reported elsewhere. */
  async #tryTo(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.#parts.logger.debug('the rest of a file could not be deleted; it is retried', { error });
      this.wake();
    }
  }
}
