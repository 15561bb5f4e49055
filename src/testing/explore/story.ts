/**
 * Formats the story of a failed `exploreFaults` run: the timeline of steps, calls and faults that is printed in the
 * error, with the source lines of the user's program.
 */
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { inspect, stripVTControlCharacters } from 'node:util';
import { errorText, readField } from '../../base/errors.ts';
import { toFrames } from '../../base/handler-bugs.ts';

/** One event in the story of a run, which is the timeline that a failure prints. */
export interface StoryLine {
  readonly atMs: number;
  readonly node: string;
  readonly text: string;
  /** The source line of the program, as `file:line`. */
  readonly place?: string | undefined;
  readonly isFault?: boolean;
}

/** A story with more lines than this is cut down to those around its faults and its end. */
const linesMax = 30;
const contextLines = 5;
const valueLengthMax = 60;

/** Formats a story as a table of times, nodes and events. */
export function formatStory(lines: readonly StoryLine[]): string {
  const focusIndexes = [
    ...lines.flatMap(({ isFault }, index) => (isFault === true ? [index] : [])),
    lines.length - contextLines,
  ];
  const isShown = (index: number): boolean =>
    lines.length <= linesMax || focusIndexes.some((mark) => Math.abs(mark - index) <= contextLines);
  const width = lines.reduce((max, { node }) => Math.max(max, node.length), 0);
  return lines
    .flatMap(({ atMs, node, text, place, isFault }, index) => {
      // Replace each run of omitted lines with one ellipsis.
      if (!isShown(index)) return index === 0 || isShown(index - 1) ? ['       ...'] : [];
      const time = `${(atMs / 1000).toFixed(3)} s`.padStart(9);
      return `${isFault === true ? '!' : ' '}${time}  ${node.padEnd(width)}  ${text}${place === undefined ? '' : `  (${place})`}`;
    })
    .join('\n');
}

/** Formats a value on one line, truncated to `valueLengthMax` characters. */
export function formatValue(value: unknown): string {
  const text = inspect(value, { breakLength: Infinity, compact: true, depth: 2 });
  return text.length > valueLengthMax ? `${text.slice(0, valueLengthMax)}...` : text;
}

/** The first line of the message of an error. */
export function errorToLine(error: unknown): string {
  return stripVTControlCharacters(errorText(error)).split('\n')[0] ?? '';
}

/**
 * Returns the innermost source line of the program in the stack of an error, or in the current stack. Frames of
 * scalebus, Node.js and dependencies are skipped.
 */
export function findSourceLine(error: unknown = createDeepError()): string | undefined {
  // The frame of this function reveals the directory of the package, even if it is linked or runs from source.
  const [ownFrame = ''] = sourceLinesOf(new Error('own'));
  const packageDirectory = /^.*[/\\](?:src|dist)[/\\]/.exec(ownFrame)?.[0] ?? ownFrame;
  const sourceLine = sourceLinesOf(error).find(
    (one) => !one.startsWith(packageDirectory) && !/^node:|[/\\]node_modules[/\\]/.test(one),
  );
  return sourceLine === undefined ? undefined : relative('.', sourceLine);
}

/** Creates an error with a long stack trace, because the program's frame may be far below those of scalebus. */
function createDeepError(): Error {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 50;
  const error = new Error('here');
  Error.stackTraceLimit = stackTraceLimit;
  return error;
}

function sourceLinesOf(error: unknown): string[] {
  const stack = readField(error, 'stack');
  return toFrames(typeof stack === 'string' ? stack : '').flatMap((frame) => {
    const [, file, line] = /^ +at (?:async )?(?:.*? \()?(.+):(\d+):\d+\)?$/.exec(frame) ?? [];
    return file === undefined ? [] : `${file.startsWith('file://') ? fileURLToPath(file) : file}:${line}`;
  });
}
