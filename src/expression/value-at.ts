import { isMap } from '../base/data.js';

/**
 * Returns the value at a path such as `ENERGY.Power.0`, or `null` if there is none. A field name may itself contain
 * dots.
 */
export function valueAt(value: unknown, path: unknown): unknown {
  if (typeof path !== 'string') throw new Error('valueAt needs a path as a string, such as "ENERGY.Power"');
  let inner = value;
  for (let rest = path; ;) {
    const whole = fieldOf(inner, rest);
    if (whole !== undefined) return whole;
    let dot = rest.indexOf('.');
    while (dot >= 0 && fieldOf(inner, rest.slice(0, dot)) === undefined) dot = rest.indexOf('.', dot + 1);
    if (dot < 0) return null;
    [inner, rest] = [fieldOf(inner, rest.slice(0, dot)), rest.slice(dot + 1)];
  }
}

function fieldOf(value: unknown, name: string): unknown {
  if (typeof value !== 'object' || value === null) return undefined;
  if (Object.prototype.propertyIsEnumerable.call(value, name)) return Reflect.get(value, name);
  return isMap(value) ? value.get(name) : undefined;
}
