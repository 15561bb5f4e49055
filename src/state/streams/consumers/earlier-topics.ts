import { patternsOverlap } from '../../../cluster/bus/machine/pattern-overlap.js';
import { topicToSegments } from '../../../base/topic.js';
import type { ConsumerState, OpenWork } from '../machine/consumer-machine.js';
import { TopicFilter } from '../topic-filter.js';
import { allTopics, isAll, type StoredSettings, type TopicProgress } from './consumer-options.js';

/** Beyond it, the oldest entry but one is forgotten, and its events can come again. The first one says where the consumer began. */
const progressMax = 16;

/** The list after the consumer has left these topics. An entry that says nothing more than the new one is left out. */
export function addProgress(list: readonly TopicProgress[], added: TopicProgress): readonly TopicProgress[] {
  const kept = list.filter(
    ({ patterns, position }) => position > findFirstOpen(added) || !patterns.every((one) => covers(added, one)),
  );
  return [...(kept.length < progressMax ? kept : kept.toSpliced(1, 1)), added];
}

/** Every event on these patterns before the result is finished. */
export function findResumption(list: readonly TopicProgress[], patterns: readonly string[]): number {
  const findFor = (pattern: string): number =>
    Math.max(0, ...list.filter((one) => covers(one, pattern)).map(findFirstOpen));
  return patterns.reduce((least, pattern) => Math.min(least, findFor(pattern)), Number.POSITIVE_INFINITY);
}

/**
 * The entry that lets those of `wanted` begin at `start` that the consumer has never had; `undefined` if there are none. They begin earlier if they
 * share unfinished events with topics that it has had.
 */
export function planAddedTopics(
  known: StoredSettings,
  state: ConsumerState,
  wanted: readonly string[],
  start: number,
): TopicProgress | undefined {
  const added = findAddedTopics(known, wanted);
  if (added.length === 0) return undefined;
  const list = [...(known.earlier ?? []), { patterns: known.patterns ?? allTopics, ...state }];
  const shared = listHadTopics(known).filter((old) =>
    added.some((one) => patternsOverlap(topicToSegments(old), topicToSegments(one))),
  );
  return { patterns: added, position: Math.min(start, findResumption(list, shared)), open: [] };
}

/** Those of `wanted` that the consumer has never had. */
export function findAddedTopics(known: StoredSettings, wanted: readonly string[]): readonly string[] {
  const had = listHadTopics(known);
  return isAll(had) ? [] : wanted.filter((pattern) => !had.includes(pattern));
}

function listHadTopics(known: StoredSettings): readonly string[] {
  const earlier = (known.earlier ?? []).filter(({ isStart }) => isStart !== true);
  return [known.first ?? known, ...earlier, known].flatMap(({ patterns = allTopics }) => patterns);
}

/** The entry without what it says about the sequences from `end` on. */
export function cutProgress({ position, open, ...rest }: TopicProgress, end: number): TopicProgress {
  return { ...rest, position: Math.min(position, end), open: open.filter(({ sequence }) => sequence < end) };
}

/** Says what became of an event while its consumer had other topics. */
export class EarlierTopics {
  /** Oldest first. Some were finished later. */
  readonly open: readonly OpenWork[];
  readonly #entries: readonly { filter: TopicFilter; position: number; attempts: Map<number, number> }[];

  constructor(list: readonly TopicProgress[]) {
    this.open = list.flatMap(({ open }) => open);
    this.#entries = list.map(({ patterns, position, open }) => {
      const attempts = new Map(open.map(({ sequence, attempt }) => [sequence, attempt]));
      return { filter: new TopicFilter(patterns), position, attempts };
    });
  }

  /** The deliveries so far, or `undefined` for a finished event. */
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

function findFirstOpen({ position, open }: ConsumerState): number {
  return open[0]?.sequence ?? position;
}

/** It compares texts. A wrong `false` only makes the consumer read records that it then skips. */
function covers({ patterns }: TopicProgress, pattern: string): boolean {
  return patterns.includes(pattern) || isAll(patterns);
}
