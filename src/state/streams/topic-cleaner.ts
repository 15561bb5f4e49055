import type { Logger } from '../../base/logger.js';
import type { CleanedRecords, Log } from '../../io/storage/log.js';
import type { NewestPerTopic } from './reading/newest-per-topic.js';

/** New records after which a stream looks for old ones to delete. */
const lookEvery = 10_000;

/**
 * Deletes the old records of each topic, for streams that keep only the newest ones. The files are cleaned when as many records came as are kept, so
 * each record is copied about once, and the disk holds about twice what is kept.
 */
export class TopicCleaner {
  readonly #stream: string;
  readonly #log: Log;
  readonly #newest: NewestPerTopic;
  readonly #logger: Logger;
  /** Records since the last cleaning began. */
  #fresh = 0;
  /** Records that the last cleaning left. The index counts fewer if it has forgotten topics. */
  #left = 0;
  #isCleaning = false;
  /** A look was due during the running one. */
  #isDue = false;

  constructor(stream: string, log: Log, newest: NewestPerTopic, logger: Logger) {
    this.#stream = stream;
    this.#log = log;
    this.#newest = newest;
    this.#logger = logger;
    this.#fresh = log.next - log.first;
  }

  /** A record was appended. */
  added(): void {
    this.#fresh += 1;
    if (this.#fresh % lookEvery === 0) void this.look();
  }

  /** Deletes what is worth it. */
  async look(): Promise<void> {
    this.#isDue = this.#isCleaning;
    if (this.#isCleaning) return;
    this.#isCleaning = true;
    try {
      await this.#newest.load();
      const { oldest, count } = this.#newest.summary();
      // Only a record that is safe makes an older one useless.
      await this.#log.stored('synced');
      this.#log.trim(oldest);
      if (this.#fresh >= Math.max(lookEvery, count, this.#left)) await this.#clean();
    } catch (error) {
      this.#logger.warn('old records of a stream could not be deleted; it is retried', {
        stream: this.#stream,
        error,
      });
    } finally {
      this.#isCleaning = false;
    }
    if (this.#isDue) void this.look();
  }

  async #clean(): Promise<void> {
    this.#fresh = 0;
    this.#left = 0;
    const isNeeded = (topic: string, sequence: number): boolean => {
      const isKept = this.#newest.isKept(topic, sequence);
      if (isKept) this.#left += 1;
      return isKept;
    };
    for (let at: number | undefined = this.#log.first; at !== undefined;) {
      const cleaned: CleanedRecords | undefined = await this.#log.clean?.(at, isNeeded);
      at = cleaned?.next;
    }
  }
}
