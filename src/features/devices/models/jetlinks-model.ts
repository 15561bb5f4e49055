import { withoutUndefined } from '../../../base/option-checks.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import type { DocumentCursor } from '../../../config/document-cursor.ts';
import type { CommandModel, EventModel, ThingModel, ValueModel } from '../api/product.ts';
import { readListed, readRange } from './native-model.ts';

/**
 * Converts the thing model that the IoT platform JetLinks exports to the model of a product: the properties, events and
 * commands of one kind of device. A `DocumentCursor` is a cursor into the parsed file. The readers are generators
 * (`Sliced`) that yield regularly, so that a large file does not block the event loop.
 */
export function* readJetLinksModel(root: DocumentCursor): Sliced<ThingModel> {
  return {
    properties: yield* readListed(root.at('properties').items(), 'id', readProperty),
    events: yield* readListed(root.at('events').items(), 'id', readEvent),
    commands: yield* readListed(root.at('functions').items(), 'id', readFunction),
  };
}

function* readProperty(field: DocumentCursor): Sliced<ValueModel> {
  return { ...(yield* readMember(field)), write: isWritable(field) };
}

function* readEvent(field: DocumentCursor): Sliced<EventModel> {
  return withoutUndefined({ title: field.at('name').given?.text(), data: yield* readType(field.at('valueType')) });
}

/** JetLinks 2 lists the kinds of access. JetLinks 1 has `readOnly`. */
function isWritable(property: DocumentCursor): boolean {
  const expands = property.at('expands');
  const access = expands.at('type').given?.items();
  return access?.some((kind) => kind.is('write')) ?? expands.at('readOnly').given?.flag() !== true;
}

function* readFunction(field: DocumentCursor): Sliced<CommandModel> {
  const title = field.at('name').given?.text();
  return withoutUndefined({
    title,
    input: yield* readObject(field.at('inputs')),
    output: yield* readType(field.at('output')),
  });
}

function* readObject(members: DocumentCursor): Sliced<ValueModel> {
  return { type: 'object', fields: yield* readListed(members.items(), 'id', readMember) };
}

function* readMember(field: DocumentCursor): Sliced<ValueModel> {
  const required = field.at('expands').at('required').given?.flag();
  return withoutUndefined({
    ...(yield* readType(field.at('valueType'))),
    title: field.at('name').given?.text(),
    required,
  });
}

const readers = new Map<unknown, (field: DocumentCursor) => ValueModel>([
  ['short', (field) => readNumber(field, 'integer')],
  ['int', (field) => readNumber(field, 'integer')],
  ['long', (field) => readNumber(field, 'integer')],
  ['float', (field) => readNumber(field, 'number')],
  ['double', (field) => readNumber(field, 'number')],
  ['string', readText],
  ['password', readText],
  ['boolean', readBoolean],
  ['enum', readEnum],
  ['date', () => ({ type: 'time' })],
]);

/** Files, positions and plug-in types have several representations, so they become `any` and are not checked. */
function* readType(field: DocumentCursor): Sliced<ValueModel> {
  const rawType = field.at('type').value ?? field.value;
  const type = typeof rawType === 'string' ? rawType.trim().toLowerCase() : rawType;
  if (type === 'array') return { type: 'list', items: yield* readType(field.at('elementType')) };
  if (type !== 'object') return readers.get(type)?.(field) ?? { type: 'any' };
  return field.at('properties').items().length > 0 ? yield* readObject(field.at('properties')) : { type };
}

function readNumber(field: DocumentCursor, type: 'number' | 'integer'): ValueModel {
  return withoutUndefined({ type, unit: field.at('unit').given?.text(), ...readRange(field) });
}

function readText(field: DocumentCursor): ValueModel {
  return withoutUndefined({ type: 'text', lengthMax: field.at('expands').at('maxLength').given?.number() } as const);
}

function readEnum(field: DocumentCursor): ValueModel {
  if (field.at('multi').given?.flag() === true) return { type: 'any' };
  return toChoice(
    field
      .at('elements')
      .items()
      .map((element) => String(element.at('value').value)),
  );
}

/**
 * A device may use its own two values, such as `on` and `off`. These become a choice, so that commands send them
 * unchanged.
 */
function readBoolean(field: DocumentCursor): ValueModel {
  const values = ['trueValue', 'falseValue']
    .flatMap((name) => field.at(name).given ?? [])
    .map(({ value }) => String(value));
  return values.length < 2 || values[0]?.trim() === 'true' ? { type: 'boolean' } : toChoice(values);
}

/** JetLinks writes every choice as a string, even for devices that send numbers. */
function toChoice(values: readonly string[]): ValueModel {
  if (values.length === 0) return { type: 'any' };
  const areNumbers = values.every((value) => /^(?:0|-?[1-9]\d{0,14})$/.test(value));
  return areNumbers ? { type: 'integer', oneOf: values.map(Number) } : { type: 'text', oneOf: values };
}
