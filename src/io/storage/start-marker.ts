import type { Logger } from '../../base/logger.ts';
import type { FileEntry, Files } from './files.ts';

/** The directory of the log, and the means to access it. */
export interface StartMarkerDeps {
  readonly folder: string;
  readonly files: Files;
  readonly logger: Logger;
}

/** Whether a file name is that of a start marker. Despite its ending `.new`, it is no temporary file. */
export function isStartMarker(name: string): boolean {
  return /^\d{16}\.first\.new$/.test(name);
}

/**
 * The start marker of a log: an empty file whose name holds the first sequence of the oldest segment. The marker is
 * advanced before the log deletes a segment, so that opening the log can distinguish retention from an external
 * deletion.
 */
export class StartMarker {
  readonly #deps: StartMarkerDeps;
  /** Sequences of the marker files on disk, in ascending order. A power failure can leave more than one. */
  #marked: readonly number[];

  constructor(deps: StartMarkerDeps, entries: readonly FileEntry[]) {
    this.#deps = deps;
    this.#marked = entries
      .filter(({ name }) => isStartMarker(name))
      .map(({ name }) => Number.parseInt(name, 10))
      .toSorted((one, other) => one - other);
  }

  /** The marked sequence. `undefined` for a log that has never had two segments, or was stored without a marker. */
  get first(): number | undefined {
    return this.#marked.at(-1);
  }

  /** Moves the marker, or deletes it if `first` is `undefined`. Calls must not overlap. Never rejects. */
  async move(first: number | undefined): Promise<void> {
    if (first === this.first && this.#marked.length <= 1) return;
    const { folder, logger } = this.#deps;
    try {
      await this.#moveFiles(first);
    } catch (cause) {
      logger.info('a log could not note where it begins, and retries with its next file', { folder, cause });
      // Delete the stale marker, or the segments that retention deletes next would be reported as missing.
      await this.#moveFiles(undefined).catch((error: unknown) => {
        logger.error('a file of a log cannot be deleted', { folder, cause: error });
      });
    }
  }

  async #moveFiles(first: number | undefined): Promise<void> {
    const { files, folder } = this.#deps;
    const { first: old } = this;
    const others = this.#marked.filter((one) => one !== first);
    if (first !== undefined && first !== old) {
      // Record the new marker before the file exists, so that the cleanup after an error deletes it too.
      this.#marked = [...others, first];
      if (old === undefined) {
        // Sync first: the marker must not survive a power failure unless the segment that it names does.
        await files.syncFolder(folder);
        await (await files.open(this.#pathOf(first), 'create')).close();
      } else await files.rename(this.#pathOf(old), this.#pathOf(first));
    }
    for (const other of others) await files.remove(this.#pathOf(other));
    await files.syncFolder(folder);
    this.#marked = first === undefined ? [] : [first];
  }

  #pathOf(first: number): string {
    return `${this.#deps.folder}/${String(first).padStart(16, '0')}.first.new`;
  }
}
