import { isLongInteger } from '../../../../base/parse-json.ts';
import type { Cell, ColumnType, Dialect } from './database.ts';

/** Tolerated clock skew. A stored time further ahead than this counts as being in the future. */
const aheadMsMax = 60_000;

/**
 * For each unit from seconds to nanoseconds: the units per millisecond, and the value at which timestamps in the next
 * unit begin.
 */
const units = [
  [0.001, 1e12],
  [1, 1e15],
  [1000, 1e18],
  [1e6, 1e38],
] as const;

/**
 * Decides whether, in the upsert of an SQL bridge, a row replaces another one with the same key. It compares their time
 * columns, both within a batch and as SQL for the server. An older row does not replace a newer one.
 *
 * There are two exceptions, in which the row is always replaced: if either time is missing, and if the existing time is
 * in the future. Otherwise one report from a device with a wrong clock would block all its later reports.
 */
export class UpsertOrder {
  readonly #isNumber: boolean;
  /**
   * The values that lie in the future, as exclusive bounds. A time column has one range without an upper bound. A
   * numeric column may hold seconds, milliseconds, microseconds or nanoseconds, so it has one range for each unit: from
   * now in that unit, up to the numbers that must be in the next smaller unit.
   */
  readonly #futureRanges: readonly (readonly [above: string | number, below?: number])[];

  constructor(type: ColumnType, dialect: Dialect, nowMs: number) {
    const limitMs = Math.floor(nowMs) + aheadMsMax;
    this.#isNumber = type.kind === 'number';
    if (this.#isNumber) this.#futureRanges = units.map(([perMs, next]) => [Math.floor(limitMs * perMs), next]);
    else this.#futureRanges = type.kind === 'time' ? [[dialect.time(limitMs)]] : [];
  }

  replaces(incoming: Cell, existing: Cell): boolean {
    if (incoming === null || existing === null) return true;
    const time = this.#toComparable(existing);
    return (
      this.#toComparable(incoming) >= time ||
      this.#futureRanges.some(([above, below]) => time > above && (below === undefined || Number(time) < below))
    );
  }

  /**
   * The rule of `replaces` as an SQL condition on two expressions. The bounds are inlined without escaping, which is
   * safe because they are computed from this node's clock.
   */
  toSql(incoming: string, existing: string): string {
    const ahead = this.#futureRanges.map(([above, below]) =>
      below === undefined ? `${existing} > '${above}'` : `(${existing} > ${above} AND ${existing} < ${below})`,
    );
    return [`${incoming} IS NULL`, `${existing} IS NULL`, `${incoming} >= ${existing}`, ...ahead].join(' OR ');
  }

  /** Long integers are compared as BigInt, because a double cannot hold all digits of nanoseconds. */
  #toComparable(cell: Cell): string | number | bigint {
    if (!this.#isNumber) return String(cell);
    return typeof cell === 'string' && isLongInteger(cell) ? BigInt(cell) : Number(cell);
  }
}
