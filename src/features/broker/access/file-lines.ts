import { ClusterError } from '../../../base/errors.ts';

/** The lines of a file with their numbers, without empty lines and comments. */
export function* readLines(text: string): Generator<readonly [number, string]> {
  for (const [index, raw] of text.split(/\r\n|\n|\r/).entries()) {
    const line = raw.trim();
    if (line !== '' && !line.startsWith('#')) yield [index + 1, line];
  }
}

/** Creates the error for a line that cannot be parsed. */
export function lineError(number: number, expected: string): ClusterError {
  return new ClusterError('invalid-options', `line ${number}: expected ${expected}`);
}
