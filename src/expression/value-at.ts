import { isMap } from '../base/data.ts';

/**
 * Returns the value at a path such as `ENERGY.Power.0`, or `null` if there is none. A field name may itself contain
 * dots.
 */
export function valueAt(value: unknown, path: unknown): unknown {
  if (typeof path !== 'string') throw new Error('valueAt needs a path as a string, such as "ENERGY.Power"');
  let inner = value;
  for (let remainingPath = path; ;) {
    const whole = fieldOf(inner, remainingPath);
    if (whole !== undefined) return whole;
    let dot = remainingPath.indexOf('.');
    while (dot >= 0 && fieldOf(inner, remainingPath.slice(0, dot)) === undefined) {
      dot = remainingPath.indexOf('.', dot + 1);
    }
    if (dot < 0) return null;
    [inner, remainingPath] = [fieldOf(inner, remainingPath.slice(0, dot)), remainingPath.slice(dot + 1)];
  }
}

function fieldOf(value: unknown, name: string): unknown {
  if (typeof value !== 'object' || value === null) return undefined;
  if (Object.prototype.propertyIsEnumerable.call(value, name)) return Reflect.get(value, name);
  return isMap(value) ? value.get(name) : undefined;
}
