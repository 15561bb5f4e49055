/**
 * Lets a consumer change its `topics` without skipping or repeating events. A single position is not enough for that:
 * after a deploy drops a topic and a rollback adds it again, the position is past that topic's unhandled events. So
 * each change stores a _progress entry_ with the former patterns, the position reached on them, and their open
 * (unfinished) events. The consumer rewinds as far as its new topics need, and skips the events that an entry shows as
 * finished.
 */
import { patternsOverlap } from '../../../cluster/bus/machine/pattern-overlap.ts';
import { topicToSegments } from '../../../base/topic.ts';
import type { ConsumerState, OpenEvent } from '../machine/consumer-machine.ts';
import { TopicFilter } from '../topic-filter.ts';
import { allTopics, matchesAllTopics, type StoredSettings, type TopicProgress } from './consumer-options.ts';

/**
 * Maximum number of progress entries. Beyond it the second oldest is dropped, and its events may be redelivered. The
 * oldest stays because it records where the consumer started.
 */
const progressMax = 16;

/**
 * Appends the progress on topics that the consumer is leaving. Older entries that the new one makes redundant are
 * removed.
 */
export function addProgress(entries: readonly TopicProgress[], added: TopicProgress): readonly TopicProgress[] {
  const retained = entries.filter(
    ({ patterns, position }) => position > findFirstOpen(added) || !patterns.every((one) => covers(added, one)),
  );
  return [...(retained.length < progressMax ? retained : retained.toSpliced(1, 1)), added];
}

/** Returns the sequence from which to read these patterns. All matching events before it are finished. */
export function findResumeSequence(entries: readonly TopicProgress[], patterns: readonly string[]): number {
  const findFor = (pattern: string): number =>
    Math.max(0, ...entries.filter((one) => covers(one, pattern)).map(findFirstOpen));
  return patterns.reduce((min, pattern) => Math.min(min, findFor(pattern)), Number.POSITIVE_INFINITY);
}

/**
 * Returns the progress entry that makes the new patterns in `requested` begin at the sequence `start`, by declaring
 * their earlier events finished. Returns `undefined` if no pattern is new.
 *
 * If a new pattern overlaps a former one that has unfinished events before `start`, it begins at the first of those
 * instead. Otherwise the entry would declare them finished too.
 */
export function planAddedTopics(
  stored: StoredSettings,
  state: ConsumerState,
  requested: readonly string[],
  start: number,
): TopicProgress | undefined {
  const added = findAddedTopics(stored, requested);
  if (added.length === 0) return undefined;
  const progressEntries = [...(stored.earlier ?? []), { patterns: stored.patterns ?? allTopics, ...state }];
  const overlappingPatterns = listPastTopics(stored).filter((old) =>
    added.some((one) => patternsOverlap(topicToSegments(old), topicToSegments(one))),
  );
  return {
    patterns: added,
    position: Math.min(start, findResumeSequence(progressEntries, overlappingPatterns)),
    open: [],
  };
}

/** Returns the patterns of `requested` that the consumer has never had. */
export function findAddedTopics(stored: StoredSettings, requested: readonly string[]): readonly string[] {
  const past = listPastTopics(stored);
  return matchesAllTopics(past) ? [] : requested.filter((pattern) => !past.includes(pattern));
}

/** Returns all patterns that the consumer has ever had: its original (`first`), earlier and current ones. */
function listPastTopics(stored: StoredSettings): readonly string[] {
  const earlier = (stored.earlier ?? []).filter(({ isStart }) => isStart !== true);
  return [stored.first ?? stored, ...earlier, stored].flatMap(({ patterns = allTopics }) => patterns);
}

/** Truncates a progress entry to the sequences before `end`. */
export function truncateProgress({ position, open, ...rest }: TopicProgress, end: number): TopicProgress {
  return { ...rest, position: Math.min(position, end), open: open.filter(({ sequence }) => sequence < end) };
}

/** Looks up whether an event was already delivered or finished while its consumer had other topics. */
export class EarlierTopics {
  /** The open events of all entries, oldest entry first. Some of them were finished later. */
  readonly open: readonly OpenEvent[];
  readonly #entries: readonly { filter: TopicFilter; position: number; attempts: Map<number, number> }[];

  constructor(list: readonly TopicProgress[]) {
    this.open = list.flatMap(({ open }) => open);
    this.#entries = list.map(({ patterns, position, open }) => {
      const attempts = new Map(open.map(({ sequence, attempt }) => [sequence, attempt]));
      return { filter: new TopicFilter(patterns), position, attempts };
    });
  }

  /**
   * Returns how often an event was delivered under former topics, or `undefined` if it was finished. An entry covers
   * the matching events before its position: those that it lists as open have an attempt count, and all others are
   * finished. An event that no entry covers gives 0.
   */
  findAttempt(topic: string, sequence: number): number | undefined {
    let attempt: number | undefined = 0;
    for (const { filter, position, attempts } of this.#entries) {
      if (sequence >= position || !filter.matches(topic, sequence)) continue;
      attempt = attempts.get(sequence);
      if (attempt === undefined) break;
    }
    return attempt;
  }
}

/** Returns the lowest unfinished sequence. */
function findFirstOpen({ position, open }: ConsumerState): number {
  return open[0]?.sequence ?? position;
}

/**
 * True if the entry includes the pattern. Patterns are compared as strings: a false negative only makes the consumer
 * read records that it then skips.
 */
function covers({ patterns }: TopicProgress, pattern: string): boolean {
  return patterns.includes(pattern) || matchesAllTopics(patterns);
}
