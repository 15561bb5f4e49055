import { isRecord } from '../../../config/faults.js';
import { withoutUndefined } from '../../../core/option-checks.js';
import type { CommandModel, ThingModel, ValueModel } from '../api/product.js';
import type { DocumentField } from './document-field.js';
import { readListed } from './own-model.js';

/** Reads DTDL 2. The first interface is the device; the others are those that it names. Nothing is fetched. */
export function readDtdlModel(first: DocumentField, others: readonly DocumentField[]): ThingModel {
  return new DtdlReader([first, ...others]).readInterface(first, 0);
}

class DtdlReader {
  readonly #byId = new Map<unknown, DocumentField>();
  /** References can multiply a small file. */
  #stepsLeft = 100_000;

  constructor(interfaces: readonly DocumentField[]) {
    for (const field of interfaces) this.#index(field);
  }

  readInterface(given: DocumentField, depth: number): Required<ThingModel> {
    const field = this.#resolve(given, depth);
    if (!hasType(field, 'Interface')) throw field.at('@type').expected('Interface');
    const bases = field
      .at('extends')
      .items()
      .map((base) => this.readInterface(base, depth + 1));
    const properties = bases.flatMap((base) => Object.entries(base.properties));
    const commands = bases.flatMap((base) => Object.entries(base.commands));
    for (const content of field.at('contents').items()) {
      this.#stepsLeft -= 1;
      const name = content.at('name').name();
      if (hasType(content, 'Command')) commands.push([name, this.#readCommand(content, depth)]);
      else if (hasType(content, 'Component')) {
        const part = this.readInterface(content.at('schema'), depth + 1);
        const write = Object.values(part.properties).some((property) => property.write === true);
        properties.push([name, { type: 'object', fields: part.properties, write }]);
        for (const [inner, command] of Object.entries(part.commands)) commands.push([`${name}.${inner}`, command]);
      } else if (!hasType(content, 'Relationship')) {
        properties.push([
          name,
          { ...this.#readMember(content, depth), write: content.at('writable').given?.flag() ?? false },
        ]);
      }
    }
    return { properties: Object.fromEntries(properties), events: {}, commands: Object.fromEntries(commands) };
  }

  #readCommand(field: DocumentField, depth: number): CommandModel {
    const [input, output] = ['request', 'response'].map(
      (name) => field.at(name).given && this.#readMember(field.at(name), depth),
    );
    return withoutUndefined({ title: findTitle(field), input, output });
  }

  #readMember(field: DocumentField, depth: number): ValueModel {
    const schema = this.#readSchema(field.at('schema'), depth + 1);
    return withoutUndefined({ ...schema, title: findTitle(field), unit: field.at('unit').given?.text() });
  }

  #readSchema(given: DocumentField, depth: number): ValueModel {
    this.#stepsLeft -= 1;
    const type = primitives.get(given.value);
    if (type !== undefined) return { type };
    const field = this.#resolve(given, depth);
    if (hasType(field, 'Array')) return { type: 'list', items: this.#readSchema(field.at('elementSchema'), depth + 1) };
    if (hasType(field, 'Map')) return { type: 'object', items: this.#readMember(field.at('mapValue'), depth) };
    if (hasType(field, 'Object')) {
      return {
        type: 'object',
        fields: readListed(field.at('fields').items(), 'name', (item) => this.#readMember(item, depth)),
      };
    }
    if (!hasType(field, 'Enum')) throw field.at('@type').expected('Array, Enum, Map or Object');
    const values = field
      .at('enumValues')
      .items()
      .map((item) => item.at('enumValue'));
    this.#stepsLeft -= values.length;
    return field.at('valueSchema').word(['integer', 'string']) === 'integer'
      ? { type: 'integer', oneOf: values.map((value) => value.number()) }
      : { type: 'text', oneOf: values.map((value) => value.text()) };
  }

  #resolve(field: DocumentField, depth: number): DocumentField {
    this.#stepsLeft -= 1;
    if (depth > 24 || this.#stepsLeft < 0) throw field.error('the model refers to itself, or is too large');
    const found = isRecord(field.value) ? field : this.#byId.get(field.value);
    if (found !== undefined) return found;
    if (!field.text().startsWith('dtmi:')) throw field.expected('a schema of DTDL 2');
    throw field.error(
      `${field.text()} is not in the model; add its file, as in model: [!file device.json, !file part.json]`,
    );
  }

  #index(field: DocumentField): void {
    if (!isRecord(field.value)) return;
    if (field.at('@id').given !== undefined) this.#byId.set(field.at('@id').value, field);
    for (const inner of field.entries().flatMap(([, value]) => value.items())) this.#index(inner);
  }
}

const shapes = [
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
  ...shapes.map((name) => [name, 'object'] as const),
]);

function hasType(field: DocumentField, type: string): boolean {
  return field
    .at('@type')
    .items()
    .some((item) => item.is(type));
}

/** A display name is a text, or texts by language. */
function findTitle(field: DocumentField): string | undefined {
  const name = field.at('displayName');
  return (isRecord(name.value) ? (name.at('en').given ?? name.entries()[0]?.[1]) : name)?.given?.text();
}
