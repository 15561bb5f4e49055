import { matchesPattern, measurePattern, topicToSegments } from '../../base/topic.ts';
import { RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import type { NewestPerTopic } from './reading/newest-per-topic.ts';
import type { LogBatch, RecordBatch } from '../../io/storage/log.ts';

/** Maximum number of topics in the match cache of one filter. */
const topicsMax = 10_000;
/**
 * Heap budget for the match caches of all filters together, because a client chooses the topics and the number of its
 * readers. Above it, all caches are cleared.
 */
const cacheBytesMax = 16 * 1024 * 1024;
const cacheEntryBytes = 64;

let matchCaches = new WeakMap<TopicFilter, Map<string, boolean>>();
let cacheBytes = 0;

function cacheMatch(filter: TopicFilter, topic: string, isMatch: boolean): void {
  cacheBytes += cacheEntryBytes + 2 * topic.length;
  if (cacheBytes > cacheBytesMax) {
    matchCaches = new WeakMap();
    cacheBytes = 0;
  }
  const cache = matchCaches.get(filter) ?? new Map<string, boolean>();
  if (cache.size >= topicsMax) cache.clear();
  matchCaches.set(filter, cache.set(topic, isMatch));
}

/**
 * Selects the records whose topics match some patterns. If the stream retains only the newest records of each topic, it
 * also skips superseded ones.
 */
export class TopicFilter {
  readonly #patterns: readonly string[];
  readonly #newest: NewestPerTopic | undefined;
  readonly #cursor = new RecordCursor();

  /** Throws `invalid-topic`. */
  constructor(patterns: readonly string[], newest?: NewestPerTopic) {
    this.#newest = newest;
    for (const pattern of patterns) measurePattern(pattern);
    this.#patterns = [...patterns];
  }

  matches(topic: string, sequence: number): boolean {
    // A record without a topic is a gap marker, which every reader gets.
    return (topic === '' || this.#matchesTopic(topic)) && this.#newest?.isRetained(topic, sequence) !== false;
  }

  #matchesTopic(topic: string): boolean {
    const cached = matchCaches.get(this)?.get(topic);
    if (cached !== undefined) return cached;
    const segments = topicToSegments(topic);
    const isMatch = this.#patterns.some((pattern) => matchesPattern(pattern, segments));
    cacheMatch(this, topic, isMatch);
    return isMatch;
  }

  /**
   * Returns the matching records without copying them, as one batch for each run of consecutive records. Gaps are
   * passed through.
   */
  select(batches: readonly LogBatch[]): readonly LogBatch[] {
    return batches.flatMap((batch): readonly LogBatch[] => {
      return batch.kind === 'gap' ? [batch] : this.#selectRecords(batch);
    });
  }

  #selectRecords(batch: RecordBatch): readonly RecordBatch[] {
    const runs: RecordBatch[] = [];
    const cursor = this.#cursor;
    cursor.open(batch);
    let start = 0;
    let end = 0;
    let first = batch.first;
    let count = 0;
    const endRun = (): void => {
      if (count === 0) return;
      runs.push({ ...batch, first, next: first + count, count, body: batch.body.subarray(start, end) });
      count = 0;
    };
    while (cursor.move()) {
      const { sequence } = cursor;
      // Compaction may have removed records from the middle of a batch, so consecutive records can skip sequences.
      const isNext = sequence === first + count;
      const isSelected = this.matches(cursor.topic, sequence);
      if (!isSelected || !isNext) endRun();
      if (!isSelected) continue;
      if (count === 0) {
        start = cursor.recordStart;
        first = sequence;
      }
      end = cursor.valueEnd;
      count += 1;
    }
    endRun();
    return runs;
  }
}
