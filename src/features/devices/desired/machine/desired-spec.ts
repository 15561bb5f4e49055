import { withoutUndefined } from '../../../../base/option-checks.ts';
import { hasFields } from '../../../../base/value-paths.ts';
import type { WantOptions } from '../../api/desired-state.ts';

/** Values by property name. */
export type Values = Readonly<Record<string, unknown>>;

/**
 * The desired values of one device, product or label. When all values are removed, it remains as a tombstone, so that
 * older values do not come back after a partition.
 */
export interface DesiredSpec {
  readonly values: Values;
  readonly options?: Readonly<Record<string, WantOptions>>;
  /** Time of the last change. It strictly increases. */
  readonly changedMs: number;
}

/** The change that one call of `want` makes. Without `values`, it removes all values. */
export interface DesiredChange extends WantOptions {
  readonly values?: Values;
}

/** Placeholder for a target that has never had desired values. */
export const emptySpec: DesiredSpec = { values: {}, changedMs: 0 };

/** Whether `spec` exists and is not a tombstone. */
export function hasValues(spec: DesiredSpec | undefined): spec is DesiredSpec {
  return spec !== undefined && Object.keys(spec.values).length > 0;
}

/** The options of one property. */
export function optionsOf({ options = {} }: Pick<DesiredSpec, 'options'>, name: string): WantOptions | undefined {
  return Object.hasOwn(options, name) ? options[name] : undefined;
}

/** Applies a change. Returns `current` itself if nothing changes. */
export function applyDesiredChange(current: DesiredSpec, change: DesiredChange, nowMs: number): DesiredSpec {
  const { values: changedValues, tolerance, confirm } = change;
  // Options with their default value are not stored.
  const changeOptions = withoutUndefined({
    tolerance: tolerance === 0 ? undefined : tolerance,
    confirm: confirm === 'report' ? undefined : confirm,
  });
  const values = Object.entries(changedValues === undefined ? {} : { ...current.values, ...changedValues }).filter(
    ([, value]) => value !== null,
  );
  const options = values.flatMap(([name]) => {
    const propertyOptions = Object.hasOwn(changedValues ?? {}, name) ? changeOptions : optionsOf(current, name);
    return propertyOptions === undefined || Object.keys(propertyOptions).length === 0
      ? []
      : [[name, propertyOptions] as const];
  });
  const next = {
    values: Object.fromEntries(values),
    ...(options.length > 0 && { options: Object.fromEntries(options) }),
  };
  if (JSON.stringify([next.values, next.options]) === JSON.stringify([current.values, current.options])) return current;
  return { ...next, changedMs: Math.max(current.changedMs + 1, Math.floor(nowMs)) };
}

/** Whether a reported value matches the desired one. A reported object may have additional fields. */
export function isReached(desired: unknown, reported: unknown, tolerance = 0): boolean {
  if (typeof desired === 'number') {
    return isNear(desired, typeof reported === 'bigint' ? Number(reported) : reported, tolerance);
  }
  if (Array.isArray(desired)) {
    if (!Array.isArray(reported) || reported.length !== desired.length) return false;
    return desired.every((item, index) => isReached(item, reported[index], tolerance));
  }
  if (!hasFields(desired)) return desired === reported;
  return (
    hasFields(reported) && Object.keys(desired).every((name) => isReached(desired[name], reported[name], tolerance))
  );
}

function isNear(desired: number, reported: unknown, tolerance: number): boolean {
  if (typeof reported !== 'number') return false;
  // Allow for rounding: 16.6 - 16.55 is slightly more than 0.05.
  if (Math.abs(desired - reported) <= tolerance * (1 + 1e-6)) return true;
  // A device with 32-bit floats reports 0.1 as 0.10000000149011612.
  return !Number.isInteger(desired) && Math.fround(desired) === reported;
}
