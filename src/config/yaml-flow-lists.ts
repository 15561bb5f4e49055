import type { CST } from 'yaml';

/**
 * Avoids a long pause at the end of a large flow sequence (`[a, b]`). The YAML parser stores each item as a key, and
 * converts all of them to values in one step at the closing bracket. This class converts finished ordinary items
 * earlier, and the parser then leaves them alone.
 */
export class FlowLists {
  /** Number of items already examined in each open sequence. */
  readonly #examinedCounts = new WeakMap<CST.Token, number>();

  /** Converts the finished items of all open flow sequences on the parser's stack. */
  convertFinishedItems(stack: readonly CST.Token[]): void {
    for (const token of stack) {
      if (token.type !== 'flow-collection' || token.start.type !== 'flow-seq-start') continue;
      const { items } = token;
      let index = this.#examinedCounts.get(token) ?? 0;
      for (; index < items.length - 1; index += 1) {
        const item = items[index];
        const converted = item && toValueItem(item);
        if (converted !== undefined) items[index] = converted;
      }
      this.#examinedCounts.set(token, index);
    }
  }
}

/**
 * Converts an item's key to a value, or returns `undefined` if the item may be a pair. Trailing tokens, such as a
 * comment, move to the value's `end`.
 */
function toValueItem({ start, key, sep, value }: CST.CollectionItem): CST.CollectionItem | undefined {
  if (key === undefined || key === null || sep === undefined || value !== undefined || !hasEnd(key)) return undefined;
  if (start.some(isPairIndicator) || sep.some(isPairIndicator)) return undefined;
  key.end = key.end === undefined ? sep : key.end.concat(sep);
  return { start, value: key };
}

function isPairIndicator({ type }: CST.SourceToken): boolean {
  return type === 'explicit-key-ind' || type === 'map-value-ind';
}

function hasEnd(token: CST.Token): token is CST.FlowScalar | CST.FlowCollection {
  return endingTypes.has(token.type);
}

const endingTypes: ReadonlySet<string> = new Set([
  'alias',
  'scalar',
  'single-quoted-scalar',
  'double-quoted-scalar',
  'flow-collection',
]);
