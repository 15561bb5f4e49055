import { hasFields, isShortList } from '../../../base/value-paths.ts';

type Fields = Readonly<Record<string, unknown>>;

type Total =
  | { readonly kind: 'numbers'; sum: number; count: number }
  | { readonly kind: 'object' | 'list'; readonly inner: PeriodValues }
  | { readonly kind: 'other'; readonly value: unknown };

/**
 * Aggregates the reports of one period into one point, for `devices.history` with `every`. At each property path it
 * takes the mean of the numbers, or else the last value.
 */
export class PeriodValues {
  readonly #totals = new Map<string, Total>();

  add(values: Fields | readonly unknown[]): void {
    for (const [name, value] of Object.entries(values)) this.#totals.set(name, addTo(this.#totals.get(name), value));
  }

  toFields(): Fields {
    return Object.fromEntries(Array.from(this.#totals, ([name, total]) => [name, toValue(total)]));
  }
}

function addTo(total: Total | undefined, value: unknown): Total {
  if (total?.kind === 'numbers') {
    if (!isNumber(value)) return total;
    total.sum += value;
    total.count += 1;
    return total;
  }
  if (isNumber(value)) return { kind: 'numbers', sum: value, count: 1 };
  // A single `null` from a sensor must not discard the means of its fields.
  if (value === null && total !== undefined && total.kind !== 'other') return total;
  if (!hasFields(value) && !isNumberList(value)) return { kind: 'other', value };
  const kind = Array.isArray(value) ? 'list' : 'object';
  const inner = total?.kind === kind ? total.inner : new PeriodValues();
  inner.add(value);
  return { kind, inner };
}

function isNumber(value: unknown): value is number {
  return Number.isFinite(value);
}

/**
 * True for a short list of numbers, which is averaged by position. In other lists, such as the rows of a table,
 * positions have no fixed meaning.
 */
function isNumberList(value: unknown): value is readonly unknown[] {
  return isShortList(value) && value.length > 0 && value.every((item) => typeof item === 'number' || item === null);
}

function toValue(total: Total): unknown {
  if (total.kind === 'numbers') return total.sum / total.count;
  if (total.kind === 'other') return total.value;
  return total.kind === 'list' ? Object.values(total.inner.toFields()) : total.inner.toFields();
}
