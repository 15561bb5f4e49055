/** The files in `records`. Each line has a subject, two spaces, and words that were true of it in the release that names their folder. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Release } from './history.ts';

/** The words about each subject. */
export type Facts = Map<string, readonly string[]>;

/** The first line of a record. */
export function recordHeading(release: Release): string {
  return `# Written by make-records.ts from ${release}. Do not edit: users rely on every line.`;
}

/** The path of a file in `records`. */
export function recordPath(release: Release, name: string): string {
  return join(import.meta.dirname, 'records', release, name);
}

/** Reads a record. */
export function readFacts(release: Release, name: string): Facts {
  const lines = readFileSync(recordPath(release, name), 'utf8').trimEnd().split('\n').slice(1);
  return new Map(lines.map((line) => line.split('  ')).map(([subject = '', ...words]) => [subject, words]));
}

/** Writes a record, sorted by subject. */
export function writeFacts(release: Release, name: string, facts: Facts): void {
  const lines = [...facts].map(([subject, words]) => [subject, ...words].join('  ')).toSorted();
  writeFileSync(recordPath(release, name), `${[recordHeading(release), ...lines].join('\n')}\n`);
}

/** Names each recorded subject or word that today lacks. Today may have more. */
export function findLosses(recorded: Facts, today: Facts): readonly string[] {
  return [...recorded].flatMap(([subject, words]) => {
    const now = today.get(subject);
    if (now === undefined) return [`${subject} is gone`];
    const lost = words.filter((word) => !now.includes(word));
    return lost.length === 0 ? [] : [`${subject} has lost: ${lost.join(', ')} (today: ${now.join(', ')})`];
  });
}

/** Fails with all losses, one in each line. */
export function assertNoLoss(losses: readonly string[]): void {
  assert.ok(losses.length === 0, `users of a release rely on these:\n${losses.join('\n')}`);
}
