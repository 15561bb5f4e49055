const numberWithUnit =
  /^([+−-]?\d(?:[\d.,'’\s]{0,40}\d)?(?:[eE][+-]?\d+)?)\s?((?![eE]\d)[\p{L}°%℃℉][\p{L}\p{N}°/]{0,9})$/u;
/** Only these units have prefixes: `min` is no thousandth of an inch, and `km²` is not 1,000 `m²`. */
const prefixedUnit = /^([µμmhkMG]?)(Wh?|VA|var|V|Ah?|J|Hz|Pa|bar|Ω|[gmslL])$/;
const powers: Readonly<Record<string, number>> = { µ: -6, μ: -6, m: -3, h: 2, k: 3, M: 6, G: 9 };

/** Splits a cell such as `1.2 kW`. Any other cell stays whole. */
export function splitUnit(cell: string): readonly [number: string, unit: string | undefined] {
  const [, number = cell, unit] = numberWithUnit.exec(cell) ?? [];
  return [number, unit];
}

/** `undefined` if the units differ in more than their prefixes. */
export function convertUnit(value: number, from: string, to: string): number | undefined {
  if (from === to) return value;
  const [given, wanted] = [splitPrefix(from), splitPrefix(to)];
  // Without rounding, 1.005 kW would be 1004.9999999999999 W.
  return given.base === wanted.base ? Number((value * 10 ** (given.power - wanted.power)).toPrecision(15)) : undefined;
}

function splitPrefix(unit: string): { readonly base: string; readonly power: number } {
  const [, prefix = '', base = unit] = prefixedUnit.exec(unit) ?? [];
  return { base, power: powers[prefix] ?? 0 };
}
