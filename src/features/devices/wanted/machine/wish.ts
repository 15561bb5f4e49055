import { withoutUndefined } from '../../../../base/option-checks.js';
import { hasFields } from '../../../../base/value-paths.js';
import type { WantOptions } from '../../api/wanted-state.js';

/** Values by property name. */
export type Values = Readonly<Record<string, unknown>>;

/**
 * The desired values of one device, product or label. When all values are removed, it remains as a tombstone, so that
 * older values do not come back after a partition.
 */
export interface Wish {
  readonly values: Values;
  readonly options?: Readonly<Record<string, WantOptions>>;
  /** Time of the last change. It strictly increases. */
  readonly changedMs: number;
}

/** The change that one call of `want` makes. Without `values`, it removes all values. */
export interface WishChange extends WantOptions {
  readonly values?: Values;
}

/** Placeholder for a target that has never had desired values. */
export const noWish: Wish = { values: {}, changedMs: 0 };

/** Whether `wish` exists and is not a tombstone. */
export function hasValues(wish: Wish | undefined): wish is Wish {
  return wish !== undefined && Object.keys(wish.values).length > 0;
}

/** The options of one property. */
export function optionsOf({ options = {} }: Pick<Wish, 'options'>, name: string): WantOptions | undefined {
  return Object.hasOwn(options, name) ? options[name] : undefined;
}

/** Applies a change. Returns `present` itself if nothing changes. */
export function changeWish(present: Wish, change: WishChange, nowMs: number): Wish {
  const { values: given, tolerance, confirm } = change;
  const own = withoutUndefined({
    tolerance: tolerance === 0 ? undefined : tolerance,
    confirm: confirm === 'report' ? undefined : confirm,
  });
  const values = Object.entries(given === undefined ? {} : { ...present.values, ...given }).filter(
    ([, value]) => value !== null,
  );
  const options = values.flatMap(([name]) => {
    const one = Object.hasOwn(given ?? {}, name) ? own : optionsOf(present, name);
    return one === undefined || Object.keys(one).length === 0 ? [] : [[name, one] as const];
  });
  const next = {
    values: Object.fromEntries(values),
    ...(options.length > 0 && { options: Object.fromEntries(options) }),
  };
  if (JSON.stringify([next.values, next.options]) === JSON.stringify([present.values, present.options])) return present;
  return { ...next, changedMs: Math.max(present.changedMs + 1, Math.floor(nowMs)) };
}

/** Whether a reported value matches the desired one. A reported object may have additional fields. */
export function isReached(wanted: unknown, reported: unknown, tolerance = 0): boolean {
  if (typeof wanted === 'number') {
    return isNear(wanted, typeof reported === 'bigint' ? Number(reported) : reported, tolerance);
  }
  if (Array.isArray(wanted)) {
    if (!Array.isArray(reported) || reported.length !== wanted.length) return false;
    return wanted.every((item, index) => isReached(item, reported[index], tolerance));
  }
  if (!hasFields(wanted)) return wanted === reported;
  return hasFields(reported) && Object.keys(wanted).every((name) => isReached(wanted[name], reported[name], tolerance));
}

function isNear(wanted: number, reported: unknown, tolerance: number): boolean {
  if (typeof reported !== 'number') return false;
  // Allow for rounding: 16.6 - 16.55 is slightly more than 0.05.
  if (Math.abs(wanted - reported) <= tolerance * (1 + 1e-6)) return true;
  // A device with 32-bit floats reports 0.1 as 0.10000000149011612.
  return !Number.isInteger(wanted) && Math.fround(wanted) === reported;
}
