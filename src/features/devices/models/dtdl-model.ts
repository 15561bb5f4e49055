import { isRecord } from '../../../config/field-errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import type { DocumentCursor } from '../../../config/document-cursor.ts';
import type { CommandModel, ThingModel, ValueModel } from '../api/product.ts';
import { readEach, readListed } from './native-model.ts';

/**
 * Converts a model in DTDL 2, Azure's Digital Twins Definition Language, to the properties and commands of a product.
 * `first` is the interface of the device, and `others` are the interfaces that it refers to, each as a cursor into its
 * parsed file. Nothing is fetched. The readers are generators (`Sliced`) that yield regularly, so that a large file
 * does not block the event loop.
 */
export function* readDtdlModel(first: DocumentCursor, others: readonly DocumentCursor[]): Sliced<ThingModel> {
  const reader = new DtdlReader();
  for (const field of [first, ...others]) yield* reader.index(field);
  return yield* reader.readInterface(first, 0);
}

class DtdlReader {
  readonly #byId = new Map<unknown, DocumentCursor>();
  /** Remaining work budget. References can expand a small file into a huge model. */
  #stepsLeft = 100_000;

  /** Indexes all elements that have an `@id`. */
  *index(field: DocumentCursor): Sliced<void> {
    if (!isRecord(field.value)) return;
    if (field.at('@id').given !== undefined) this.#byId.set(field.at('@id').value, field);
    yield;
    for (const [, value] of field.entries()) for (const inner of value.items()) yield* this.index(inner);
  }

  *readInterface(reference: DocumentCursor, depth: number): Sliced<Required<Omit<ThingModel, 'requests'>>> {
    yield;
    const field = this.#resolve(reference, depth);
    if (!hasType(field, 'Interface')) throw field.at('@type').expected('Interface');
    const bases: Required<Omit<ThingModel, 'requests'>>[] = [];
    for (const base of field.at('extends').items()) bases.push(yield* this.readInterface(base, depth + 1));
    const properties = bases.flatMap((base) => Object.entries(base.properties));
    const commands = bases.flatMap((base) => Object.entries(base.commands));
    for (const content of field.at('contents').items()) {
      this.#stepsLeft -= 1;
      yield;
      const name = content.at('name').name();
      if (hasType(content, 'Command')) commands.push([name, yield* this.#readCommand(content, depth)]);
      else if (hasType(content, 'Component')) {
        // A component becomes one object property, and its commands get its name as a prefix.
        const component = yield* this.readInterface(content.at('schema'), depth + 1);
        const write = Object.values(component.properties).some((property) => property.write === true);
        properties.push([name, { type: 'object', fields: component.properties, write }]);
        for (const [inner, command] of Object.entries(component.commands)) commands.push([`${name}.${inner}`, command]);
      } else if (!hasType(content, 'Relationship')) {
        properties.push([
          name,
          { ...(yield* this.#readMember(content, depth)), write: content.at('writable').given?.flag() ?? false },
        ]);
      }
    }
    return { properties: Object.fromEntries(properties), events: {}, commands: Object.fromEntries(commands) };
  }

  *#readCommand(field: DocumentCursor, depth: number): Sliced<CommandModel> {
    const input = field.at('request').given && (yield* this.#readMember(field.at('request'), depth));
    const output = field.at('response').given && (yield* this.#readMember(field.at('response'), depth));
    return withoutUndefined({ title: findTitle(field), input, output });
  }

  *#readMember(field: DocumentCursor, depth: number): Sliced<ValueModel> {
    const schema = yield* this.#readSchema(field.at('schema'), depth + 1);
    return withoutUndefined({ ...schema, title: findTitle(field), unit: field.at('unit').given?.text() });
  }

  *#readSchema(reference: DocumentCursor, depth: number): Sliced<ValueModel> {
    this.#stepsLeft -= 1;
    const type = primitives.get(reference.value);
    if (type !== undefined) return { type };
    const field = this.#resolve(reference, depth);
    if (hasType(field, 'Array')) {
      return { type: 'list', items: yield* this.#readSchema(field.at('elementSchema'), depth + 1) };
    }
    if (hasType(field, 'Map')) return { type: 'object', items: yield* this.#readMember(field.at('mapValue'), depth) };
    if (hasType(field, 'Object')) {
      return {
        type: 'object',
        fields: yield* readListed(field.at('fields').items(), 'name', (item) => this.#readMember(item, depth)),
      };
    }
    if (!hasType(field, 'Enum')) throw field.at('@type').expected('Array, Enum, Map or Object');
    const values = yield* readEach(field.at('enumValues').items(), (item) => item.at('enumValue'));
    this.#stepsLeft -= values.length;
    return field.at('valueSchema').oneOf(['integer', 'string']) === 'integer'
      ? { type: 'integer', oneOf: yield* readEach(values, (value) => value.number()) }
      : { type: 'text', oneOf: yield* readEach(values, (value) => value.text()) };
  }

  /** Returns the element that a field contains inline, or refers to by its `@id`. */
  #resolve(field: DocumentCursor, depth: number): DocumentCursor {
    this.#stepsLeft -= 1;
    if (depth > 24 || this.#stepsLeft < 0) throw field.error('the model refers to itself, or is too large');
    const found = isRecord(field.value) ? field : this.#byId.get(field.value);
    if (found !== undefined) return found;
    if (!field.text().startsWith('dtmi:')) throw field.expected('a schema of DTDL 2');
    throw field.error(
      `${field.text()} is not in the model; add its file, as in model: [!file device.json, !file part.json]`,
    );
  }
}

const geometrySchemas = [
  'point',
  'multiPoint',
  'lineString',
  'multiLineString',
  'polygon',
  'multiPolygon',
  'geopoint',
  'vector',
];

const primitives = new Map<unknown, ValueModel['type']>([
  ['boolean', 'boolean'],
  ['double', 'number'],
  ['float', 'number'],
  ['integer', 'integer'],
  ['long', 'integer'],
  ['date', 'time'],
  ['dateTime', 'time'],
  ['string', 'text'],
  ['time', 'text'],
  ['duration', 'text'],
  ...geometrySchemas.map((name) => [name, 'object'] as const),
]);

function hasType(field: DocumentCursor, type: string): boolean {
  return field
    .at('@type')
    .items()
    .some((item) => item.is(type));
}

/** A display name is a string, or a map of strings by language. */
function findTitle(field: DocumentCursor): string | undefined {
  const name = field.at('displayName');
  return (isRecord(name.value) ? (name.at('en').given ?? name.entries()[0]?.[1]) : name)?.given?.text();
}
