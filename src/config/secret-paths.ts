/**
 * Determines from the declaration of a document (its `Field`) which of its values are secrets, so that they can be
 * hidden when a resource is shown.
 */
import { type Field, type FieldPath, formOf } from './field.ts';
import { findField } from './read.ts';
import { simplify } from './similar-names.ts';

/**
 * Whether a declaration marks a value as `secret` or as not secret (`open`). `undeclared` is for free-form content and
 * unknown names.
 */
export type Secrecy = 'secret' | 'open' | 'undeclared';

/**
 * Returns the secrecy of the value at a path. If the value has several possible forms, it is secret if any of them is.
 */
export function secrecyAt(field: Field, path: FieldPath): Secrecy {
  const form = formOf(field);
  const [step, ...rest] = path;
  if (form.kind === 'lazy') return secrecyAt(form.get(), path);
  if (form.kind === 'either') return strictest(form.choices, path);
  if (form.kind === 'union') return strictest(Object.values(form.groups), path);
  // A list may be written as a single item, and the path then has no index.
  if (form.kind === 'list') return secrecyAt(form.item, typeof step === 'number' ? rest : path);
  if (form.kind === 'secret' || (form.kind === 'path' && form.isSecret)) {
    // `{ env: NAME }` and `{ file: NAME }` only say where the secret is.
    return path.length === 1 && ['env', 'file'].includes(simplify(String(step))) ? 'open' : 'secret';
  }
  if (step === undefined) return 'open';
  if (form.kind === 'map') return secrecyAt(form.item, rest);
  const part = form.kind === 'group' ? findField(form.shape, String(step), { from: 'file' }) : undefined;
  return part === undefined ? 'undeclared' : secrecyAt(part.field, rest);
}

function strictest(fields: readonly Field[], path: FieldPath): Secrecy {
  const all = new Set(fields.map((field) => secrecyAt(field, path)));
  return (['secret', 'open'] as const).find((secrecy) => all.has(secrecy)) ?? 'undeclared';
}
