import { optionError } from '../../base/option-checks.ts';
import type { Resolved } from '../../config/field.ts';
import type { CheckedDefinition, NoMethods, ObjectMethods, ObjectReads, ObjectSchemas, ObjectType } from './api.ts';
import { definitionOptions, methodLengthMax } from './options.ts';

/** Describes a type of keyed objects, for `node.objects.define` and `node.objects.get`. Throws `invalid-options`. */
export function defineObject<
  State,
  Methods extends ObjectMethods<State>,
  Reads extends ObjectReads<State> = NoMethods,
  Schemas extends ObjectSchemas = NoMethods,
>(
  name: string,
  definition: CheckedDefinition<State, Methods, Reads, Schemas>,
): ObjectType<State, Methods, Reads, Schemas> {
  readDefinition({ name, definition });
  return { name, definition };
}

/** Checks a type, and returns its definition with the defaults. Throws `invalid-options`. */
export function readDefinition(type: {
  readonly name: string;
  readonly definition: unknown;
}): Resolved<typeof definitionOptions> {
  checkTypeName(type.name);
  const definition = definitionOptions.read(`the object type ${type.name}`, type.definition);
  const names = [...Object.keys(definition.methods), ...Object.keys(definition.reads)];
  const badName = names.find((name, index) => !isMethodName(name) || names.indexOf(name) !== index);
  if (badName !== undefined) throw optionError('methods and reads', 'give a short name that has no other use', badName);
  const unknownName = Object.keys(definition.schemas).find((name) => !names.includes(name));
  if (unknownName !== undefined) throw optionError('schemas', `give one of ${names.join(', ')}`, unknownName);
  return definition;
}

/** Throws `invalid-options` for an invalid type name. */
export function checkTypeName(name: unknown): void {
  if (typeof name === 'string' && /^[\p{L}\p{N}][\p{L}\p{N}_.-]{0,99}$/u.test(name)) return;
  throw optionError(
    'the name of an object type',
    'give up to 100 letters, digits, dots, hyphens and underscores',
    name,
  );
}

/** False for names that are too long, or that JavaScript itself reads, such as `then` when a client is awaited. */
export function isMethodName(name: string): boolean {
  return name !== 'then' && name !== 'toJSON' && !(name in Object.prototype) && name.length <= methodLengthMax;
}
