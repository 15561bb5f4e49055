import { findNumber } from '../../../config/read-leaf.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import type { DocumentCursor } from '../../../config/document-cursor.ts';
import type { CommandModel, EventModel, ThingModel, ValueModel } from '../api/product.ts';
import { readEach, readListed, readRange } from './native-model.ts';

/**
 * Converts a thing model (TSL) of Aliyun IoT, in its complete or its simplified form, to the model of a product: the
 * properties, events and commands of one kind of device. A `DocumentCursor` is a cursor into the parsed file. The
 * readers are generators (`Sliced`) that yield regularly, so that a large file does not block the event loop.
 */
export function* readAliyunModel(root: DocumentCursor): Sliced<ThingModel> {
  return {
    properties: yield* readListed(root.at('properties').items(), 'identifier', readProperty),
    events: yield* readListed(yield* omitItems(root.at('events'), ['post']), 'identifier', readEvent),
    commands: yield* readListed(yield* omitItems(root.at('services'), ['get', 'set']), 'identifier', readService),
  };
}

function* readProperty(field: DocumentCursor): Sliced<ValueModel> {
  return { ...(yield* readMember(field)), write: !field.at('accessMode').is('r') };
}

function* readEvent(field: DocumentCursor): Sliced<EventModel> {
  return withoutUndefined({ title: field.at('name').given?.text(), data: yield* readObject(field.at('outputData')) });
}

function* readService(field: DocumentCursor): Sliced<CommandModel> {
  return withoutUndefined({
    title: field.at('name').given?.text(),
    input: yield* readObject(field.at('inputData')),
    output: yield* readObject(field.at('outputData')),
  });
}

/**
 * Filters out the named items. Aliyun generates `post`, `get` and `set` from the properties, and they correspond to the
 * built-in report, `read` and `write`.
 */
function* omitItems(list: DocumentCursor, names: readonly unknown[]): Sliced<readonly DocumentCursor[]> {
  const remaining = yield* readEach(list.items(), (item) =>
    names.includes(item.at('identifier').name()) ? [] : [item],
  );
  return remaining.flat();
}

function* readObject(members: DocumentCursor): Sliced<ValueModel> {
  return { type: 'object', fields: yield* readListed(members.items(), 'identifier', readMember) };
}

function* readMember(field: DocumentCursor): Sliced<ValueModel> {
  return withoutUndefined({ ...(yield* readType(field.at('dataType'))), title: field.at('name').given?.text() });
}

function* readType(field: DocumentCursor): Sliced<ValueModel> {
  const type = field
    .at('type')
    .oneOf(['int', 'long', 'float', 'double', 'text', 'date', 'bool', 'enum', 'struct', 'array']);
  const specs = field.at('specs');
  if (type === 'date') return { type: 'time' };
  // Aliyun devices send and expect booleans as 0 and 1.
  if (type === 'bool') return { type: 'integer', oneOf: [0, 1] };
  if (type === 'enum') return readEnum(specs);
  if (type === 'struct') return specs.given === undefined ? { type: 'object' } : yield* readObject(specs);
  if (type === 'text') return withoutUndefined({ type, lengthMax: specs.at('length').given?.number() });
  if (type === 'array') return yield* readArray(specs);
  const unit = specs.at('unit').given?.text();
  return withoutUndefined({
    type: type === 'int' || type === 'long' ? 'integer' : 'number',
    unit,
    ...readRange(specs),
  } as const);
}

function* readArray(specs: DocumentCursor): Sliced<ValueModel> {
  const items = specs.at('item').given && (yield* readType(specs.at('item')));
  return withoutUndefined({ type: 'list', lengthMax: specs.at('size').given?.number(), items } as const);
}

function readEnum(specs: DocumentCursor): ValueModel {
  const values = specs.entries().map(([value]) => value);
  if (values.length === 0) return { type: 'integer' };
  const areNumbers = values.every((value) => findNumber(value) !== undefined);
  return areNumbers ? { type: 'integer', oneOf: values.map(Number) } : { type: 'text', oneOf: values };
}
