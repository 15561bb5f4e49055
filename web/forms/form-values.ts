/**
 * Reads and changes the values that a generated form edits, guided by their schema. People also write these documents
 * by hand, so the functions accept what a node accepts: other spellings of a field name, a single item instead of a
 * list, and a scalar as shorthand for a group. A group is an object with known fields, and a map is an object whose
 * keys the user chooses.
 */
import { simplify } from '../../src/config/similar-names.ts';
import { findInputKind, type FormSchema, isContainer, itemSchemaOf } from './form-schema.ts';
import { type Path, valueAt } from './yaml-edit.ts';

/** True if the value is an object and not an array. */
export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** True if no value is entered. */
export function isBlank(value: unknown): boolean {
  return value === undefined || value === null || value === '';
}

/** Finds the key under which a value has a field, in any spelling or alias that a node accepts. */
export function findKey(value: unknown, name: string, { aliases = [] }: FormSchema = {}): string | undefined {
  const names = new Set([name, ...aliases].map(simplify));
  return isRecord(value) ? Object.keys(value).find((key) => names.has(simplify(key))) : undefined;
}

/** Returns the value of a field, in any spelling. */
export function fieldOf(value: unknown, name: string, schema?: FormSchema): unknown {
  const key = findKey(value, name, schema);
  return isRecord(value) && key !== undefined ? value[key] : undefined;
}

/**
 * Returns the fields of a group. A scalar is shorthand for the one field that the schema names in its keyword `short`.
 */
export function toFields({ short: shorthandField }: FormSchema, value: unknown): Readonly<Record<string, unknown>> {
  if (isRecord(value)) return value;
  return shorthandField === undefined || isBlank(value) ? {} : { [shorthandField]: value };
}

/** Returns the items of a list, even if it is written as a single item. */
export function toItems(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  return isBlank(value) ? [] : [value];
}

/** Returns a copy of `whole` with the value at a path replaced. `undefined` removes it. */
export function withValue(whole: unknown, [step, ...restOfPath]: Path, value: unknown): unknown {
  if (step === undefined) return value;
  if (typeof step === 'number') {
    const items = [...toItems(whole)];
    items[step] = withValue(items[step], restOfPath, value);
    return items.filter((item) => item !== undefined);
  }
  const fields = new Map(isRecord(whole) ? Object.entries(whole) : []);
  const inner = withValue(fields.get(step), restOfPath, value);
  if (inner === undefined) fields.delete(step);
  else fields.set(step, inner);
  return Object.fromEntries(fields);
}

/** Lists the choices of `anyOf` that a form always offers: those that are neither rare nor deprecated. */
export function listCommonChoices({ anyOf = [] }: FormSchema): readonly FormSchema[] {
  return anyOf.filter(({ isRare, deprecated }) => isRare !== true && deprecated !== true);
}

/**
 * Returns the value of a new, empty item of a list or map. A group with a discriminator field (`tag`) starts with that
 * field set, and one that has a scalar shorthand (`short`) starts as an empty string.
 */
export function createBlankValue(schema: FormSchema): unknown {
  const { initial, anyOf, tag, properties, short } = schema;
  if (initial !== undefined) return initial;
  if (anyOf !== undefined) return createBlankValue(listCommonChoices(schema)[0] ?? {});
  if (tag !== undefined) return { [tag]: properties?.[tag]?.enum?.[0] };
  if (findInputKind(schema) === 'list') return [];
  return isContainer(schema) && short === undefined ? {} : '';
}

/** True if the input for this schema can show the value. */
export function fits(schema: FormSchema, value: unknown): boolean {
  const kind = findInputKind(schema);
  if (kind === 'either') return (schema.anyOf ?? []).some((choice) => fits(choice, value));
  if (kind === 'list') return Array.isArray(value) || (schema.isSingle === true && fits(itemSchemaOf(schema), value));
  if (kind === 'map') return isRecord(value);
  if (kind === 'group') return fitsGroup(schema, value);
  if (kind === 'choice') return (schema.enum ?? [true, false]).some((word) => matchesEnumValue(word, value));
  if (kind === 'number') return typeof value === 'number';
  if (describeExternalSource(schema, value) !== undefined) return true;
  // A format such as a duration or a size also accepts a plain number.
  return typeof value === 'string' || (typeof value === 'number' && schema.format !== undefined);
}

/**
 * True if the value can be this group: by its scalar shorthand (`short`), by its discriminator field (`tag`), by having
 * one of the required fields, or else by having any known field or none at all.
 */
function fitsGroup({ properties = {}, required = [], tag, short }: FormSchema, value: unknown): boolean {
  if (!isRecord(value)) return short !== undefined && isDefinedScalar(value);
  if (tag !== undefined) return fits(properties[tag] ?? {}, fieldOf(value, tag));
  if (required.length > 0) return required.some((name) => isDefinedScalar(fieldOf(value, name)));
  const hasKnown = Object.entries(properties).some(([name, field]) => findKey(value, name, field) !== undefined);
  return hasKnown || Object.keys(value).length === 0;
}

/** True if the value is defined and is a scalar. */
export function isDefinedScalar(value: unknown): boolean {
  return value !== undefined && typeof value !== 'object';
}

/** Compares a value with an enum value. Files may use any letter case, and may quote numbers. */
export function matchesEnumValue(enumValue: string | number | boolean, value: unknown): boolean {
  const isScalar = typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean';
  return isScalar && String(enumValue).toLowerCase() === String(value).toLowerCase();
}

/**
 * Describes where a value comes from if the document does not contain it, such as a file or an environment variable.
 */
export function describeExternalSource({ format }: FormSchema, value: unknown): string | undefined {
  // The YAML parser represents a value with the tag `!hidden` or `!file` as a string that begins with the tag.
  const [, tag, name] = (typeof value === 'string' && /^!(hidden|file) (.+)$/.exec(value)) || [];
  if (tag !== undefined) return tag === 'hidden' ? 'Stored, and hidden' : `The file ${name}`;
  if (format !== 'secret' && format !== 'address' && format !== 'pem') return undefined;
  const [variable, file] = [fieldOf(value, 'env'), fieldOf(value, 'file')];
  if (typeof variable === 'string') return `The variable ${variable}`;
  return typeof file === 'string' ? `The file ${file}` : undefined;
}

/**
 * Selects the choice of `anyOf` whose input shows a value. `preferred`, the user's last selection, wins if the value
 * fits it, unless it is a map. Any object fits a map, so in that case a group whose required fields are present takes
 * precedence.
 */
export function chooseAlternative(schema: FormSchema, value: unknown, preferred?: FormSchema): FormSchema {
  const fallback = preferred ?? listCommonChoices(schema)[0] ?? {};
  if (isBlank(value)) return fallback;
  const fitting = (schema.anyOf ?? []).filter((choice) => fits(choice, value));
  const choiceWithRequiredFields = fitting.find(({ required = [] }) => required.length > 0);
  if (preferred !== undefined && fitting.includes(preferred) && findInputKind(preferred) !== 'map') return preferred;
  return choiceWithRequiredFields ?? (fitting.includes(fallback) ? fallback : (fitting[0] ?? fallback));
}

/**
 * Returns `value` with each field that the schema declares as a string taken from `asWritten`. That is the same
 * document, parsed so that scalars keep their spelling. This matches what a node does: for a string field, it reads
 * `version: 2.10` as the string `2.10`, and not as the number 2.1.
 */
export function withStringsAsWritten(schema: FormSchema, value: unknown, asWritten: unknown): unknown {
  const { anyOf, items, properties = {} } = schema;
  if (anyOf !== undefined) return withStringsAsWritten(chooseAlternative(schema, value), value, asWritten);
  if (items !== undefined) {
    if (!Array.isArray(value)) return withStringsAsWritten(items, value, asWritten);
    return value.map((item, index) => withStringsAsWritten(items, item, valueAt(asWritten, [index])));
  }
  if (!isRecord(value)) return (properties[schema.short ?? ''] ?? schema).type === 'string' ? asWritten : value;
  const schemasByKey = new Map(Object.entries(properties).map(([name, field]) => [findKey(value, name, field), field]));
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [
      key,
      withStringsAsWritten(schemasByKey.get(key) ?? itemSchemaOf(schema), inner, valueAt(asWritten, [key])),
    ]),
  );
}

/** Converts typed input to a value. An invalid number stays a string, so that the node reports the error. */
export function textToValue(schema: FormSchema, text: string): unknown {
  if (text === '') return undefined;
  const isAmount = findInputKind(schema) === 'number' || schema.format === 'duration' || schema.format === 'size';
  return isAmount && /^-?\d+(?:\.\d+)?$/.test(text.trim()) ? Number(text) : text;
}

/** Converts a value to the text that an input shows. */
export function valueToText(value: unknown): string {
  if (isBlank(value)) return '';
  return typeof value === 'string' ? value : JSON.stringify(value);
}

/**
 * Returns the schema of a document. The fields of a bridge, which forwards events to an external server, depend on the
 * type of that server, so its schema has a variant for each type. Other schemas are returned unchanged.
 */
export function chooseVariant(schema: FormSchema, value: unknown): FormSchema {
  // `server` is a URL, an object with its own field `server`, or a list of these. Without a `type`, the scheme of the
  // first URL decides.
  const [first] = toItems(fieldOf(value, 'server'));
  const address = fieldOf(first, 'server') ?? first;
  const scheme =
    typeof address === 'string' ? /^(?:jdbc:)?([\w+.-]+):\/\//.exec(address.toLowerCase())?.[1] : undefined;
  const explicitType = fieldOf(value, 'type');
  const variant = schema.variants?.find(({ type, schemes }) =>
    isBlank(explicitType) ? schemes.includes(scheme ?? '') : matchesEnumValue(type, explicitType),
  );
  return variant?.schema ?? schema;
}

/** Lists the fields that a group offers for a value, the main and the required ones first. */
export function listFields(schema: FormSchema, value: unknown): readonly (readonly [string, FormSchema])[] {
  const { properties = {}, main = [], required = [], tag } = schema;
  const names = new Set([...main, ...required, ...Object.keys(properties)]);
  return [...names].flatMap((name) => {
    const field = properties[name];
    if (field === undefined || name === tag) return [];
    // `onlyIf` offers a field only while another field has one of certain values. A field that is already set is always
    // listed.
    const [controllingField = '', allowedValues] = field.onlyIf ?? [];
    const isOffered =
      allowedValues?.some((word) => matchesEnumValue(word, fieldOf(value, controllingField))) ??
      field.deprecated !== true;
    return isOffered || findKey(value, name, field) !== undefined ? [[name, field] as const] : [];
  });
}
