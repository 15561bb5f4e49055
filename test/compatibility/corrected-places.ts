/**
 * 23bcc59 placed a mistake in a resource by the words of its message, so it often pointed at another field, or at a digit that
 * the message had by chance. `corrected-places.txt` has each such case with its place of today.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { damage, type YamlFile } from './read-yaml.ts';
import type { Facts } from './record-file.ts';

const isPlace = (word: string): boolean => word.startsWith('at ');

/** The record with the corrected places. The code and the name of the field must still be those of the record. */
export function correctPlaces(recorded: Facts, today: Facts, files: readonly YamlFile[]): Facts {
  const corrected = new Map(recorded);
  const lines = readFileSync(join(import.meta.dirname, 'corrected-places.txt'), 'utf8')
    .trimEnd()
    .split('\n')
    .slice(1);
  for (const [subject = '', place = ''] of lines.map((line) => line.split('  '))) {
    if (!files.some(({ reader }) => subject.startsWith(`${reader} `))) continue;
    const words = recorded.get(subject) ?? [];
    assert.ok(
      words.some((word) => isPlace(word) && today.get(subject)?.includes(word) !== true),
      `${subject} needs no correction`,
    );
    assert.ok(isInDamagedField(files, subject, place), `${subject}: ${place} is not in the damaged field`);
    corrected.set(subject, [...words.filter((word) => !isPlace(word)), place]);
  }
  return corrected;
}

/** Whether a word such as `at 3:1` is a place between the name of the damaged field and the end of its value. */
export function isInDamagedField(files: readonly YamlFile[], subject: string, place: string): boolean {
  const file = files.find(({ reader, name }) => subject.startsWith(`${reader} ${name} with `));
  const variant = damage(file?.text ?? '').find(({ what }) => subject.endsWith(` with ${what}`));
  if (variant === undefined) return false;
  const [line = 0, column = 0] = place.slice('at '.length).split(':').map(Number);
  const before = variant.text.split('\n').slice(0, line - 1);
  const offset = before.reduce((sum, { length }) => sum + length + 1, column - 1);
  return offset >= variant.span[0] && offset < variant.span[1];
}
