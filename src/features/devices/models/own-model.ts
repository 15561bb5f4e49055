import { withoutUndefined } from '../../../core/option-checks.js';
import type { CommandModel, EventModel, ThingModel, ValueModel } from '../api/product.js';
import { type DocumentField, isRecord } from './document-field.js';

/** Reads `properties`, `events` and `commands` in the YAML of scalebus. */
export function readOwnModel(root: DocumentField): ThingModel {
  return withoutUndefined({
    properties: readNamed(root.at('properties'), readValue),
    events: readNamed(root.at('events'), readEvent),
    commands: readNamed(root.at('commands'), readCommand),
  });
}

function readNamed<T>(field: DocumentField, read: (item: DocumentField) => T): Record<string, T> | undefined {
  return field.given && Object.fromEntries(field.entries().map(([name, item]) => [name, read(item)]));
}

function readEvent(field: DocumentField): EventModel {
  field.only(['title', 'data']);
  return withoutUndefined({ title: field.at('title').given?.text(), data: findValue(field.at('data')) });
}

function readCommand(field: DocumentField): CommandModel {
  field.only(['title', 'input', 'output']);
  const title = field.at('title').given?.text();
  return withoutUndefined({ title, input: findValue(field.at('input')), output: findValue(field.at('output')) });
}

const types = ['number', 'integer', 'boolean', 'text', 'time', 'object', 'list', 'any'] as const;

const limitsOf: Readonly<Record<ValueModel['type'], readonly string[]>> = {
  number: ['min', 'max', 'oneOf'],
  integer: ['min', 'max', 'oneOf'],
  boolean: [],
  text: ['lengthMax', 'oneOf'],
  time: [],
  object: ['fields', 'items'],
  list: ['lengthMax', 'items'],
  any: [],
};

function findValue(field: DocumentField): ValueModel | undefined {
  return field.given && readValue(field);
}

/** A type alone, a map with `type`, or the fields of an object. */
function readValue(field: DocumentField): ValueModel {
  if (!isRecord(field.value)) return { type: field.word(types) };
  if (typeof field.at('type').value !== 'string') return readFields(field);
  const type = field.at('type').word(types);
  field.only(['type', 'title', 'unit', 'write', 'required', ...limitsOf[type]]);
  if (field.at('oneOf').given?.items().length === 0) throw field.at('oneOf').error('give at least one choice');
  return withoutUndefined({
    type,
    title: field.at('title').given?.text(),
    unit: field.at('unit').given?.text(),
    ...readRange(field),
    lengthMax: field.at('lengthMax').given?.count(),
    oneOf: field
      .at('oneOf')
      .given?.items()
      .map((item) => (type === 'text' ? item.text() : item.number())),
    fields: readNamed(field.at('fields'), readValue),
    items: findValue(field.at('items')),
    write: field.at('write').given?.flag(),
    required: field.at('required').given?.flag(),
  });
}

function readFields(field: DocumentField): ValueModel {
  const lacksType = ['unit', 'min', 'max', 'oneOf', 'write'].some((name) => {
    const { value } = field.at(name);
    return value !== undefined && !isRecord(value) && !types.some((type) => type === value);
  });
  if (lacksType) throw field.error(`give it a type, one of ${types.join(', ')}`);
  return { type: 'object', fields: readNamed(field, readValue) ?? {} };
}

/** Reads `min` and `max`. */
export function readRange(field: DocumentField): Pick<ValueModel, 'min' | 'max'> {
  const min = field.at('min').given?.number();
  const max = field.at('max').given?.number();
  if (min !== undefined && max !== undefined && max < min) throw field.at('max').expected(`at least ${min}`);
  return withoutUndefined({ min, max });
}

/** Reads a list of another platform, whose items have their name in the field `key`. */
export function readListed<T>(
  items: readonly DocumentField[],
  key: string,
  read: (item: DocumentField) => T,
): Record<string, T> {
  const found = new Map<string, T>();
  for (const item of items) {
    const name = item.at(key).text();
    if (found.has(name)) throw item.at(key).error(`${name} is there twice`);
    found.set(name, read(item));
  }
  return Object.fromEntries(found);
}
