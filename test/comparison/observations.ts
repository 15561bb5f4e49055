/** All that the users have seen, as JSON values. The keys are like `calls/quick 7` or `GET alarms`. */
export type Observations = Map<string, unknown>;

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Rebuilds a JSON value from its leaves upwards. `change` gets each value with the name of the field that holds it. */
export function mapDeep(value: unknown, change: (value: unknown, field: string) => unknown, field = ''): unknown {
  if (Array.isArray(value)) {
    return change(
      value.map((item) => mapDeep(item, change, field)).filter((item) => item !== undefined),
      field,
    );
  }
  if (!isObject(value)) return change(value, field);
  const entries = Object.entries(value).map(([name, inner]) => [name, mapDeep(inner, change, name)] as const);
  const kept = entries.filter(([, inner]) => inner !== undefined).toSorted(([a], [b]) => a.localeCompare(b));
  return change(Object.fromEntries(kept), field);
}

/** A place at which two runs disagree. */
export interface Difference {
  readonly key: string;
  readonly text: string;
}

export function findDifferences(left: Observations, right: Observations): readonly Difference[] {
  return [...new Set([...left.keys(), ...right.keys()])].flatMap((key) =>
    describe(left.get(key), right.get(key), '').map((text) => ({ key, text })),
  );
}

function describe(left: unknown, right: unknown, path: string): string[] {
  if (toText(left) === toText(right)) return [];
  if (isObject(left) && isObject(right)) {
    return Object.keys({ ...left, ...right }).flatMap((name) => describe(left[name], right[name], `${path}.${name}`));
  }
  if (Array.isArray(left) && Array.isArray(right) && Math.max(left.length, right.length) > 0) {
    const [onlyLeft, onlyRight] = [subtract(left, right), subtract(right, left)];
    if (onlyLeft.length === onlyRight.length && onlyLeft.length > 0) {
      return describe(onlyLeft[0], onlyRight[0], `${path}[]`);
    }
    if (onlyLeft.length + onlyRight.length > 0) {
      const summarize = (items: unknown[]): string => `${items.length} (${shorten(items)})`;
      return [`${path} only the first has ${summarize(onlyLeft)}, only the second ${summarize(onlyRight)}`];
    }
  }
  return [`${path} ${shorten(left)} against ${shorten(right)}`];
}

/** The items of `items` that `others` lacks. Repeats count. */
function subtract(items: readonly unknown[], others: readonly unknown[]): unknown[] {
  const unmatched = others.map(toText);
  return items.filter((item) => {
    const at = unmatched.indexOf(toText(item));
    if (at !== -1) unmatched.splice(at, 1);
    return at === -1;
  });
}

export function toText(value: unknown): string {
  return value === undefined ? 'nothing' : JSON.stringify(value);
}

function shorten(value: unknown): string {
  const text = toText(value);
  return text.length > 300 ? `${text.slice(0, 300)}…` : text;
}
