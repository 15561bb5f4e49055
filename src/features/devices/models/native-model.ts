import { isRecord } from '../../../config/field-errors.ts';
import { findSpelling } from '../../../config/similar-names.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import type { DocumentCursor } from '../../../config/document-cursor.ts';
import type { CommandModel, EventModel, ProductModel, ThingModel, ValueModel } from '../api/product.ts';
import { commandFields, eventFields, valueFields, valueTypes } from '../products/product-fields.ts';

/**
 * Reads the model of a product (a kind of device) in the native YAML format of scalebus: its `properties`, `events`,
 * `commands` and `settings`, with their types and constraints. Like all model readers, it is a generator that yields
 * after each member, so that a large file does not block the event loop.
 *
 * A `DocumentCursor` is a cursor into the parsed file. Its method `fields` parses a map with a schema, and skips the
 * listed keys, which the caller then reads itself.
 */
export function* readNativeModel(root: DocumentCursor): Sliced<ThingModel & Pick<ProductModel, 'settings'>> {
  return withoutUndefined({
    properties: yield* readMembers(root.atAnySpelling('properties'), readValue),
    events: yield* readMembers(root.atAnySpelling('events'), readEvent),
    commands: yield* readMembers(root.atAnySpelling('commands'), readCommand),
    requests: yield* readMembers(root.atAnySpelling('requests'), readCommand),
    settings: yield* readMembers(root.atAnySpelling('settings'), readValue),
  });
}

function* readMembers<T>(
  field: DocumentCursor,
  read: (item: DocumentCursor) => Sliced<T>,
): Sliced<Record<string, T> | undefined> {
  const entries = field.given?.entries();
  if (entries === undefined) return undefined;
  const names = new Set(entries.map(([name]) => name));
  // Names are trimmed, unless that would make a name empty or equal to another one.
  const toName = (name: string): string => (name.trim() === '' || names.has(name.trim()) ? name : name.trim());
  const members: [string, T][] = [];
  for (const [name, item] of entries) {
    members.push([toName(name), yield* read(item)]);
    yield;
  }
  return Object.fromEntries(members);
}

function* readEvent(field: DocumentCursor): Sliced<EventModel> {
  return withoutUndefined({
    ...field.fields(eventFields, ['data']),
    data: yield* readOptionalValue(field.atAnySpelling('data')),
  });
}

/** Reads a command or a request, which have the same fields. */
function* readCommand(field: DocumentCursor): Sliced<CommandModel> {
  const plainFields = field.fields(commandFields, ['input', 'output']);
  return withoutUndefined({
    ...plainFields,
    input: yield* readOptionalValue(field.atAnySpelling('input')),
    output: yield* readOptionalValue(field.atAnySpelling('output')),
  });
}

const constraintNames = ['min', 'max', 'lengthMax', 'oneOf', 'fields', 'items'];

/** The constraints that a value of each type can have. */
export const constraintsByType: Readonly<Record<ValueModel['type'], readonly string[]>> = {
  number: ['min', 'max', 'oneOf'],
  integer: ['min', 'max', 'oneOf'],
  boolean: [],
  text: ['lengthMax', 'oneOf'],
  time: [],
  object: ['fields', 'items'],
  list: ['lengthMax', 'items'],
  any: [],
};

function* readOptionalValue(field: DocumentCursor): Sliced<ValueModel | undefined> {
  return field.given && (yield* readValue(field));
}

/** Reads a value model in one of three forms: a type name, a map with `type`, or the fields of an object. */
function* readValue(field: DocumentCursor): Sliced<ValueModel> {
  if (!isRecord(field.value)) return { type: field.oneOf(valueTypes) };
  // The field names of an object are user-defined, so only the exact spelling `type` marks a type.
  if (typeof field.at('type').value !== 'string') return yield* readFields(field);
  const { type, title, unit, lengthMax, write, required } = field.fields(valueFields, [
    'min',
    'max',
    'oneOf',
    'fields',
    'items',
  ]);
  for (const [name, constraint] of field.entries()) {
    const constraintName = findSpelling(name, constraintNames);
    if (constraintName !== undefined && !constraintsByType[type].includes(constraintName)) {
      throw constraint.error(`the type ${type} has no such field`);
    }
  }
  const oneOf = field.atAnySpelling('oneOf').given?.items();
  if (oneOf?.length === 0) throw field.atAnySpelling('oneOf').error('give at least one choice');
  return withoutUndefined({
    type,
    title,
    unit,
    ...readRange(field),
    lengthMax,
    oneOf: oneOf && (yield* readEach(oneOf, (item) => (type === 'text' ? item.text() : item.number()))),
    fields: yield* readMembers(field.atAnySpelling('fields'), readValue),
    items: yield* readOptionalValue(field.atAnySpelling('items')),
    write,
    required,
  });
}

function* readFields(field: DocumentCursor): Sliced<ValueModel> {
  // `{ unit: V }` is a value whose `type` was forgotten, whereas `{ unit: text }` is an object with a field `unit`.
  const isTypeMissing = ['unit', 'min', 'max', 'oneOf', 'write'].some((name) => {
    const { value } = field.at(name);
    return value !== undefined && !isRecord(value) && !valueTypes.some((type) => type === value);
  });
  if (isTypeMissing) throw field.error(`give it a type, one of ${valueTypes.join(', ')}`);
  return { type: 'object', fields: (yield* readMembers(field, readValue)) ?? {} };
}

export function readRange(field: DocumentCursor): Pick<ValueModel, 'min' | 'max'> {
  const min = field.atAnySpelling('min').given?.number();
  const max = field.atAnySpelling('max').given?.number();
  if (min !== undefined && max !== undefined && max < min) throw field.atAnySpelling('max').expected(`at least ${min}`);
  return withoutUndefined({ min, max });
}

/** Maps the items of a list, and yields after each. */
export function* readEach<T>(items: readonly DocumentCursor[], read: (item: DocumentCursor) => T): Sliced<T[]> {
  const values: T[] = [];
  for (const item of items) {
    values.push(read(item));
    yield;
  }
  return values;
}

/** Reads a list in another platform's model into a map. Each item has its name in the field `key`. */
export function* readListed<T>(
  items: readonly DocumentCursor[],
  key: string,
  read: (item: DocumentCursor) => Sliced<T>,
): Sliced<Record<string, T>> {
  const found = new Map<string, T>();
  for (const item of items) {
    const name = item.at(key).name();
    if (found.has(name)) throw item.at(key).error(`${name} is there twice`);
    found.set(name, yield* read(item));
    yield;
  }
  return Object.fromEntries(found);
}
