import type { Logger } from '../../base/logger.js';
import type { CleanedRecords, Log } from '../../io/storage/log.js';
import type { NewestPerTopic } from './reading/newest-per-topic.js';

/** Number of new records between two checks for records to delete. */
const lookEvery = 10_000;

/**
 * Compacts the log of a stream that retains only the newest records of each topic. The files are rewritten once as many
 * records have been added as are retained. So each record is copied about once, and the disk holds about twice the
 * retained data.
 */
export class TopicCleaner {
  readonly #stream: string;
  readonly #log: Log;
  readonly #newest: NewestPerTopic;
  readonly #logger: Logger;
  /** Records added since the last compaction began. */
  #fresh = 0;
  /** Records that the last compaction retained. The index counts fewer if it has evicted topics. */
  #left = 0;
  #isCleaning = false;
  /** True if another check was requested while one was running. */
  #isDue = false;

  constructor(stream: string, log: Log, newest: NewestPerTopic, logger: Logger) {
    this.#stream = stream;
    this.#log = log;
    this.#newest = newest;
    this.#logger = logger;
    this.#fresh = log.next - log.first;
  }

  /** Call it for each appended record. */
  added(): void {
    this.#fresh += 1;
    if (this.#fresh % lookEvery === 0) void this.check();
  }

  /** Trims the log to its oldest retained record, and compacts it if enough records have been added. */
  async check(): Promise<void> {
    this.#isDue = this.#isCleaning;
    if (this.#isCleaning) return;
    this.#isCleaning = true;
    try {
      await this.#newest.load();
      const { oldest, count } = this.#newest.summary();
      // A newer record supersedes an older one only once it is durable.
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
    if (this.#isDue) void this.check();
  }

  async #clean(): Promise<void> {
    this.#fresh = 0;
    this.#left = 0;
    const isNeeded = (topic: string, sequence: number): boolean => {
      const isKept = this.#newest.isRetained(topic, sequence);
      if (isKept) this.#left += 1;
      return isKept;
    };
    for (let at: number | undefined = this.#log.first; at !== undefined;) {
      const cleaned: CleanedRecords | undefined = await this.#log.clean?.(at, isNeeded);
      at = cleaned?.next;
    }
  }
}
