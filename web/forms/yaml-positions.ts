/**
 * Connects the fields of a generated form with positions in the YAML text that it edits, so that the form can rename a
 * key in place and show each validation error at its field. A path is the list of keys and indexes that leads to a
 * value.
 */
import { isMap, isNode, isScalar, isSeq, parseDocument, stringify } from 'yaml';
import { simplify } from '../../src/config/similar-names.ts';
import type { Path } from './yaml-edit.ts';

/** A validation error as the server reports it. Lines and columns start at 1. */
interface PositionedError {
  readonly line: number;
  readonly column: number;
  readonly message: string;
}

/** Renames an entry of a map, preserving its position, value and comments. */
export function renameInYaml(text: string, path: Path, name: string): string {
  let node: unknown = parseDocument(text, { logLevel: 'error' }).contents;
  let key: unknown;
  for (const step of path) {
    const pair = isMap(node) ? node.items.find((one) => String(one.key) === String(step)) : undefined;
    // A list with one item may be written as just that item.
    const item = isSeq(node) ? node.items[Number(step)] : node;
    [key, node] = [pair?.key, typeof step === 'number' ? item : pair?.value];
  }
  const [start, end] = (isScalar(key) && key.range) || [];
  if (start === undefined) throw new Error('Change this name in the text.');
  const needsNoQuotes = /^[\p{L}\w.-]+$/u.test(name) && stringify(name) === `${name}\n`;
  return text.slice(0, start) + (needsNoQuotes ? name : JSON.stringify(name)) + text.slice(end);
}

/**
 * Returns a normalized key for a path. It is the same for all spellings of the path, and for a one-item list and its
 * item.
 */
export function pathToKey(path: Path): string {
  return JSON.stringify(path.filter((step) => step !== 0).map((step) => simplify(String(step))));
}

/** Maps each error to its field. Returns the messages, keyed by `pathToKey`. */
export function mapErrorsToFields(text: string, errors: readonly PositionedError[]): ReadonlyMap<string, string> {
  const { contents } = parseDocument(text, { logLevel: 'error' });
  const lines = text.split('\n');
  const keyedMessages = errors.map(({ line, column, message }) => {
    const offset = lines.slice(0, line - 1).reduce((sum, { length }) => sum + length + 1, column - 1);
    const pathAtPosition = findPath(contents, offset);
    // A message may begin with the path of its field, as in `actions[0].to: ...`.
    const [, pathPrefix, messageText = message] = /^([\w.[\]-]+): (.*)$/s.exec(message) ?? [];
    const pathInMessage = pathPrefix
      ?.split(/[.[\]]+/)
      .flatMap((step) => (/^\d+$/.test(step) ? Number(step) : step || []));
    // A missing field has no position, so the server reports the position of the enclosing object. In that case, use
    // the path from the message.
    const isAtField =
      pathInMessage === undefined || pathToKey(pathInMessage.slice(-1)) === pathToKey(pathAtPosition.slice(-1));
    return [pathToKey(isAtField ? pathAtPosition : pathInMessage), messageText] as const;
  });
  // Reversed, so that the first error of a field wins.
  return new Map(keyedMessages.toReversed());
}

/** Returns the path of the innermost entry that starts at or before `offset`. */
function findPath(node: unknown, offset: number): Path {
  const startsBefore = (part: unknown): boolean => isNode(part) && (part.range?.[0] ?? Infinity) <= offset;
  if (isSeq(node)) {
    const index = node.items.findLastIndex(startsBefore);
    return index < 0 ? [] : [index, ...findPath(node.items[index], offset)];
  }
  const pair = isMap(node) ? node.items.findLast(({ key }) => startsBefore(key)) : undefined;
  return pair === undefined ? [] : [String(pair.key), ...findPath(pair.value, offset)];
}
