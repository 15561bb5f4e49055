/**
 * Keeps a history of a bridge's forwards, the items of its file that select the events to send.
 *
 * Each record in the bridge's queue belongs to one forward. Records that an earlier release has queued identify it only
 * by its index, which may point to another forward once the file is edited. The forwards that were in effect for each
 * range of waiting records are therefore stored with the queue. Each has a fingerprint (the stored field `traits`), a
 * hash of its fields by which it is found in the edited file.
 */
import { matchesSegments, parsePattern, type TopicPattern, topicToSegments } from '../../../base/topic.ts';

/** The patterns and the fingerprint of a forward. */
export interface ForwardOutline {
  readonly patterns: readonly TopicPattern[];
  readonly traits: string;
}

/** Stored form of the forwards that applied to the records with a sequence below `before`. */
export interface PastForwards {
  readonly before: number;
  readonly forwards: readonly { readonly from: readonly string[]; readonly traits: string }[];
}

/**
 * Maximum number of stored versions. Records of later versions use the bridge file that is current when they are sent.
 */
const versionsMax = 32;

/**
 * Returns the history with `current` as the version for the records before the sequence `end` that have none yet. Drops
 * the versions that are no longer needed, because all their records are before `needed` and so have been delivered or
 * dropped.
 */
export function updatePastForwards(
  past: readonly PastForwards[],
  current: readonly ForwardOutline[],
  { needed: firstUnfinished, end }: { readonly needed: number; readonly end: number },
): readonly PastForwards[] {
  const retained = past.filter(({ before }) => before > firstUnfinished);
  const last = retained.at(-1);
  // No record has been queued since the last stored version.
  if (end <= (last?.before ?? firstUnfinished)) return retained;
  const forwards = current.map(({ patterns, traits }) => ({ from: patterns.map(({ text }) => text), traits }));
  // If the forwards are unchanged, extend the last version instead of adding one.
  if (last !== undefined && joinFingerprints(last.forwards) === joinFingerprints(forwards)) retained.pop();
  return [...retained, { before: end, forwards }].slice(0, versionsMax);
}

/**
 * Returns a function that finds the forwards for a sequence. It returns `undefined` for a record that is newer than all
 * stored versions.
 */
export function readPastForwards(
  past: readonly PastForwards[],
): (sequence: number) => readonly ForwardOutline[] | undefined {
  const parsedVersions = past.map(({ before, forwards }) => ({
    before,
    forwards: forwards.map(({ from, traits }) => ({ patterns: from.flatMap((text) => parsePattern(text)), traits })),
  }));
  return (sequence) => parsedVersions.find(({ before }) => sequence < before)?.forwards;
}

/**
 * Returns the comma-separated fingerprints of the forwards that match a topic (`RouteMark.routeFingerprints`). For a message that
 * was sent to the bridge directly (`isSent`) and matches none, returns the index of its forward, a colon, and all
 * fingerprints.
 */
export function listMatchingFingerprints(forwards: readonly ForwardOutline[], topic: string, isSent: boolean): string {
  const segments = topicToSegments(topic);
  const matching = forwards.filter(({ patterns }) => patterns.some((each) => matchesSegments(each.segments, segments)));
  return matching.length > 0 || !isSent
    ? joinFingerprints(matching)
    : `${findFallbackIndex(forwards)}:${joinFingerprints(forwards)}`;
}

/**
 * Returns the index of the forward for a sent message that matches no pattern: the first forward without patterns, or
 * else 0.
 */
export function findFallbackIndex(forwards: readonly ForwardOutline[]): number {
  return Math.max(
    0,
    forwards.findIndex(({ patterns }) => patterns.length === 0),
  );
}

/** Joins the fingerprints of routes in the format of `RouteMark.routeFingerprints`. */
export function joinFingerprints(routes: readonly { readonly traits: string }[]): string {
  return routes.map(({ traits }) => traits).join();
}
