import type { Logger } from '../../base/logger.ts';
import type { CleanedRecords, Log } from '../../io/storage/log.ts';
import type { NewestPerTopic } from './reading/newest-per-topic.ts';

/** Number of new records between two checks for records to delete. */
const checkEvery = 10_000;

/**
 * Compacts the log of a stream that retains only the newest records of each topic (`retention.eventsPerTopic`). It runs
 * on the leader, and `newest` is the index that says which records are retained. The files are rewritten once as many
 * records have been added as are retained. So each record is copied about once, and the disk holds about twice the
 * retained data.
 */
export class TopicCleaner {
  readonly #stream: string;
  readonly #log: Log;
  readonly #newest: NewestPerTopic;
  readonly #logger: Logger;
  /** Records added since the last compaction began. */
  #addedCount = 0;
  /** Records that the last compaction retained. The index counts fewer if it has evicted topics. */
  #retainedCount = 0;
  #isCleaning = false;
  /** True if another check was requested while one was running. */
  #needsAnotherCheck = false;

  constructor(stream: string, log: Log, newest: NewestPerTopic, logger: Logger) {
    this.#stream = stream;
    this.#log = log;
    this.#newest = newest;
    this.#logger = logger;
    this.#addedCount = log.next - log.first;
  }

  /** Call it for each appended record. */
  added(): void {
    this.#addedCount += 1;
    if (this.#addedCount % checkEvery === 0) void this.check();
  }

  /** Trims the log to its oldest retained record, and compacts it if enough records have been added. */
  async check(): Promise<void> {
    this.#needsAnotherCheck = this.#isCleaning;
    if (this.#isCleaning) return;
    this.#isCleaning = true;
    try {
      await this.#newest.load();
      const { oldest, count } = this.#newest.summary();
      // A newer record supersedes an older one only once it is durable.
      await this.#log.stored('synced');
      this.#log.trim(oldest);
      if (this.#addedCount >= Math.max(checkEvery, count, this.#retainedCount)) await this.#clean();
    } catch (error) {
      this.#logger.warn('old records of a stream could not be deleted; it is retried', {
        stream: this.#stream,
        error,
      });
    } finally {
      this.#isCleaning = false;
    }
    if (this.#needsAnotherCheck) void this.check();
  }

  async #clean(): Promise<void> {
    this.#addedCount = 0;
    this.#retainedCount = 0;
    const isNeeded = (topic: string, sequence: number): boolean => {
      const isRetained = this.#newest.isRetained(topic, sequence);
      if (isRetained) this.#retainedCount += 1;
      return isRetained;
    };
    for (let at: number | undefined = this.#log.first; at !== undefined;) {
      const cleaned: CleanedRecords | undefined = await this.#log.clean?.(at, isNeeded);
      at = cleaned?.next;
    }
  }
}
