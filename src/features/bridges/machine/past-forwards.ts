/** Earlier releases name the forward of a record only by its place. The progress therefore keeps the forwards under which waiting records came. */
import { matchesSegments, parsePattern, type TopicPattern, topicToSegments } from '../../../base/topic.js';

/** What decides whether a forward takes a topic, and what it is known by. */
export interface ForwardOutline {
  readonly patterns: readonly TopicPattern[];
  readonly traits: string;
}

/** The stored form of the forwards that held for the records before a sequence. */
export interface PastForwards {
  readonly before: number;
  readonly forwards: readonly { readonly from: readonly string[]; readonly traits: string }[];
}

/** Records of further edits are read by the file of the time when they are sent. */
const editsMax = 32;

/** Adds the forwards of today for the records before `end`, and forgets what no record from `needed` on uses. */
export function notePastForwards(
  past: readonly PastForwards[],
  current: readonly ForwardOutline[],
  { needed, end }: { readonly needed: number; readonly end: number },
): readonly PastForwards[] {
  const kept = past.filter(({ before }) => before > needed);
  const last = kept.at(-1);
  if (end <= (last?.before ?? needed)) return kept;
  const forwards = current.map(({ patterns, traits }) => ({ from: patterns.map(({ text }) => text), traits }));
  if (last !== undefined && joinTraits(last.forwards) === joinTraits(forwards)) kept.pop();
  return [...kept, { before: end, forwards }].slice(0, editsMax);
}

/** Returns what gives the forwards for a sequence, or `undefined` for one that came later. */
export function readPastForwards(
  past: readonly PastForwards[],
): (sequence: number) => readonly ForwardOutline[] | undefined {
  const read = past.map(({ before, forwards }) => ({
    before,
    forwards: forwards.map(({ from, traits }) => ({ patterns: from.flatMap((text) => parsePattern(text)), traits })),
  }));
  return (sequence) => read.find(({ before }) => sequence < before)?.forwards;
}

/** The field `among` of the mark of a record with this topic. */
export function findAmong(forwards: readonly ForwardOutline[], topic: string, isSent: boolean): string {
  const segments = topicToSegments(topic);
  const matching = forwards.filter(({ patterns }) => patterns.some((each) => matchesSegments(each.segments, segments)));
  return matching.length > 0 || !isSent ? joinTraits(matching) : `${fallbackOf(forwards)}:${joinTraits(forwards)}`;
}

/** The forward of a sent message that matches no pattern: the first one without patterns, or else the first one. */
export function fallbackOf(forwards: readonly ForwardOutline[]): number {
  return Math.max(
    0,
    forwards.findIndex(({ patterns }) => patterns.length === 0),
  );
}

/** The traits of some routes, as a mark has them. */
export function joinTraits(routes: readonly { readonly traits: string }[]): string {
  return routes.map(({ traits }) => traits).join();
}
