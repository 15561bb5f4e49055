import type { Logger } from '../../base/logger.js';
import type { FileEntry, Files } from './files.js';

/** The folder of the log. */
export interface NotePlace {
  readonly folder: string;
  readonly files: Files;
  readonly logger: Logger;
}

/** It ends like a draft, so a release that would not move it deletes it. Otherwise the retention of that release would later look like a loss. */
export function isFirstNote(name: string): boolean {
  return /^\d{16}\.first\.new$/.test(name);
}

/**
 * An empty file whose name says where the oldest file of a log begins. It moves before the log deletes a file. So an opening can tell retention from
 * a file that somebody else has deleted.
 */
export class FirstNote {
  readonly #place: NotePlace;
  /** The highest is the last. A power failure can leave more than one. */
  #noted: readonly number[];

  constructor(place: NotePlace, entries: readonly FileEntry[]) {
    this.#place = place;
    this.#noted = entries
      .filter(({ name }) => isFirstNote(name))
      .map(({ name }) => Number.parseInt(name, 10))
      .toSorted((one, other) => one - other);
  }

  /** `undefined` for a log that has never had two files, and for one of an earlier release. */
  get first(): number | undefined {
    return this.#noted.at(-1);
  }

  /** With `undefined`, it deletes the note. One call at a time. Never rejects. */
  async move(first: number | undefined): Promise<void> {
    if (first === this.first && this.#noted.length <= 1) return;
    const { folder, logger } = this.#place;
    try {
      await this.#move(first);
    } catch (cause) {
      logger.info('a log could not note where it begins, and retries with its next file', { folder, cause });
      // An old note would call the files missing that retention deletes next.
      await this.#move(undefined).catch((error: unknown) => {
        logger.error('a file of a log cannot be deleted', { folder, cause: error });
      });
    }
  }

  async #move(first: number | undefined): Promise<void> {
    const { files, folder } = this.#place;
    const { first: old } = this;
    const others = this.#noted.filter((one) => one !== first);
    if (first !== undefined && first !== old) {
      this.#noted = [...others, first];
      if (old === undefined) {
        // The note must not survive a power failure without the file that it names.
        await files.syncFolder(folder);
        await (await files.open(this.#pathOf(first), 'create')).close();
      } else await files.rename(this.#pathOf(old), this.#pathOf(first));
    }
    for (const other of others) await files.remove(this.#pathOf(other));
    await files.syncFolder(folder);
    this.#noted = first === undefined ? [] : [first];
  }

  #pathOf(first: number): string {
    return `${this.#place.folder}/${String(first).padStart(16, '0')}.first.new`;
  }
}
