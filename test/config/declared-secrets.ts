import { type Field, type FieldPath, formOf } from '../../src/config/field.ts';

/** The paths of all fields below a declaration that are secrets. A list has the step 0, and a map the step `*`. */
export function listSecrets(field: Field, path: FieldPath = [], open: readonly unknown[] = []): readonly FieldPath[] {
  const form = formOf(field);
  const below = (one: Field, ...steps: FieldPath): readonly FieldPath[] => listSecrets(one, [...path, ...steps], open);
  if (form.kind === 'secret' || (form.kind === 'path' && form.isSecret)) return [path];
  // Steps of rules contain steps.
  if (form.kind === 'lazy') return open.includes(form) ? [] : listSecrets(form.get(), path, [...open, form]);
  if (form.kind === 'list') return below(form.item, 0);
  if (form.kind === 'map') return below(form.item, '*');
  if (form.kind === 'group') return Object.entries(form.shape).flatMap(([name, one]) => below(one, name));
  const choices = form.kind === 'either' ? form.choices : form.kind === 'union' ? Object.values(form.groups) : [];
  return [...new Map(choices.flatMap((one) => below(one)).map((one) => [one.join('.'), one])).values()];
}

/** Returns the smallest document that has a value at a path of `listSecrets`. */
export function plant(path: FieldPath, value: unknown): unknown {
  return path.reduceRight((inner, step) => (step === 0 ? [inner] : { [step === '*' ? 'one' : step]: inner }), value);
}
