import { type Field, formOf, type Given, type PresenceIn } from './field.ts';
import { converted } from './kinds.ts';

/**
 * A limit that also accepts 0 and -1 for "no limit", as other brokers do. They are read as `highest`, or else as the
 * maximum of the field, so that the code needs no special case. The field MUST have `min: -1`. With `keepsZero`, 0
 * stays 0.
 */
export function orNoLimit<F extends Field>(
  field: F,
  { highest, keepsZero = false }: { readonly highest?: number; readonly keepsZero?: boolean } = {},
): Field<Given<F>, number, PresenceIn<F>> {
  const form = formOf(field);
  const max = highest ?? ('max' in form ? form.max : Number.MAX_SAFE_INTEGER);
  return converted(field, (value) => (value === -1 || (value === 0 && !keepsZero) ? max : Number(value)));
}
