/**
 * Defines a product in TypeScript. The result is the product's YAML document, whose model is derived from the schemas,
 * together with the schemas and their types. See docs/decisions/0219-product-contracts.md.
 */
import { isRecord } from '../../../config/field-errors.ts';
import type { Given, Resolved } from '../../../config/field.ts';
import { boolean, code, either, fields, having, map, text } from '../../../config/kinds.ts';
import { read } from '../../../config/read.ts';
import { optionError, withoutUndefined } from '../../../base/option-checks.ts';
import { topicSegment } from '../../../base/topic.ts';
import { defineEvent } from '../../../cluster/bus/define-event.ts';
import { hasStandard, type StandardSchema } from '../../../cluster/bus/schema.ts';
import type { DeviceMessages, ProductContract, ProductDescription } from '../api/product-contract.ts';
import type { CommandModel, ProductSchemas, ValueModel } from '../api/product.ts';
import { type Parsed, parseValue, parseValues } from '../models/parse-value.ts';
import { schemaToModel } from '../models/schema-model.ts';
import { productFields } from './product-fields.ts';

const schemaField = code<StandardSchema>(
  'a schema of a Standard Schema library, such as zod, valibot or arktype',
  hasStandard,
);

const settingFields = fields({
  /** The schema of the value. */
  schema: having(schemaField, { required: true }),
  /** A display name. @defaultValue the `title` of the schema */
  title: text(),
  /** The unit, such as `Cel`. It is never converted. @defaultValue the `unit` in the metadata of the schema */
  unit: text(),
});

const propertyFields = fields({
  ...settingFields.shape,
  /** Whether the command `write` may set the property, and so whether it can have a desired value. */
  write: boolean(),
});

const exchangeFields = fields({
  /** A display name. */
  title: text(),
  /** The schema of the input. @defaultValue no input */
  input: schemaField,
  /** The schema of the result. @defaultValue no check */
  output: schemaField,
});

const { name: _name, product: _product, model: _model, ...documentShape } = productFields.shape;

const contractFields = fields({
  ...documentShape,
  properties: map(either([schemaField, propertyFields])),
  events: map(fields({ title: text(), data: schemaField })),
  commands: map(exchangeFields),
  requests: map(exchangeFields),
  settings: map(either([schemaField, settingFields])),
});

type GivenFields = Given<typeof contractFields>;
type MemberName = keyof ProductSchemas;
/** The members of a part that is not given. It has no keys. */
// oxlint-disable-next-line typescript/no-generated-empty-object-type -- an index signature would allow every name
type NoMembers = Readonly<Record<never, never>>;
type GivenMembers<Name extends MemberName> = NonNullable<GivenFields[Name]>;

/** The parts of a product. They are the fields of a product in YAML, with a schema in place of each type. */
export interface ProductParts<Properties, Events, Commands, Requests, Settings> extends Omit<GivenFields, MemberName> {
  /** The values that devices report, by name. Each is a schema, or `{ schema, title, unit, write }`. */
  readonly properties?: Properties;
  /** The events that devices send, by name. Each is `{ data, title }`. */
  readonly events?: Events;
  /** The commands that devices understand, by name. Each is `{ input, output, title }`. */
  readonly commands?: Commands;
  /** The requests that devices send, by name. Each is `{ input, output, title }`. */
  readonly requests?: Requests;
  /** The settings that the entry of a device may have, by name. Each is a schema, or `{ schema, title, unit }`. */
  readonly settings?: Settings;
}

/**
 * Makes the contract of a product, with synchronous schemas of any Standard Schema library. Throws `invalid-options`.
 *
 * @example
 * const charger = defineProduct('charger', {
 *   properties: { temperature: z.number() },
 *   commands: { limit: { input: z.object({ amperes: z.number() }) } },
 * });
 * await node.devices.of(charger).command('c1', 'limit', { amperes: 6 });
 */
export function defineProduct<
  const Properties extends GivenMembers<'properties'> = NoMembers,
  Events extends GivenMembers<'events'> = NoMembers,
  Commands extends GivenMembers<'commands'> = NoMembers,
  Requests extends GivenMembers<'requests'> = NoMembers,
  Settings extends GivenMembers<'settings'> = NoMembers,
>(
  name: string,
  parts: ProductParts<Properties, Events, Commands, Requests, Settings>,
): ProductContract<{
  properties: Properties;
  events: Events;
  commands: Commands;
  requests: Requests;
  settings: Settings;
}>;
export function defineProduct(name: string, parts: object): ProductDescription & { reports: object; events: object } {
  if (typeof name !== 'string' || !/^[\w.@-]{1,100}$/.test(name)) {
    throw optionError('the name of a product', 'give 1 to 100 letters, digits, ".", "_", "@" or "-"', name);
  }
  const given = read(contractFields, parts, { ownerName: `product ${name}`, withoutDefaults: true });
  const schemas = toSchemas(given);
  const prefix = `/device/${topicSegment(name)}/{device}/message`;
  const toEvents = ([event, schema]: [string, StandardSchema | undefined]): [string, object] => [
    event,
    defineMessages(`${prefix}/event/${topicSegment(event)}`, 'data', (value) =>
      schema === undefined ? { value } : parseValue(event, value, schema, true),
    ),
  ];
  return {
    name,
    file: `product ${name}`,
    text: JSON.stringify({ kind: 'product', name, ...toDocument(given) }, undefined, 2),
    schemas,
    reports: defineMessages(`${prefix}/property/report`, 'properties', (properties) => {
      if (!isRecord(properties)) return { why: 'a report has properties' };
      const { values, why } = parseValues(properties, schemas.properties);
      return why === undefined ? { value: values } : { why };
    }),
    events: Object.fromEntries(schemas.events.entries().map(toEvents)),
  };
}

type Parts = Resolved<typeof contractFields>;
type Value = StandardSchema | Resolved<typeof propertyFields>;

function toSchema(value: Value): StandardSchema {
  return hasStandard(value) ? value : value.schema;
}

function toSchemas({ properties, settings, events, commands = {}, requests = {} }: Parts): ProductSchemas {
  return {
    properties: new Map(Object.entries(mapValues(properties, toSchema) ?? {})),
    settings: new Map(Object.entries(mapValues(settings, toSchema) ?? {})),
    events: new Map(Object.entries(mapValues(events, ({ data }) => data) ?? {})),
    commands: new Map(Object.entries(commands)),
    requests: new Map(Object.entries(requests)),
  };
}

/** Replaces each schema with its model, which is also how YAML writes it. */
function toDocument({ properties, events, commands, requests, settings, ...policy }: Parts): object {
  return {
    ...policy,
    properties: mapValues(properties, (value) => toValueModel(value, false)),
    events: mapValues(events, ({ title, data }) => ({ title, data: data && schemaToModel(data, false) })),
    commands: mapValues(commands, (command) => toExchangeModel(command, toCommandInput)),
    requests: mapValues(requests, (request) => toExchangeModel(request, (input) => schemaToModel(input, false))),
    settings: mapValues(settings, (value) => toValueModel(value, true)),
  };
}

function toValueModel(value: Value, isStrict: boolean): ValueModel {
  if (hasStandard(value)) return schemaToModel(value, isStrict);
  const { schema, ...traits } = value;
  return { ...schemaToModel(schema, isStrict), ...traits };
}

function toExchangeModel(
  { title, input, output }: Resolved<typeof exchangeFields>,
  toInput: (schema: StandardSchema) => ValueModel,
): CommandModel {
  return withoutUndefined({ title, input: input && toInput(input), output: output && schemaToModel(output, false) });
}

/** A model cannot say that a whole input is optional, unless that is an object without required fields. */
function toCommandInput(schema: StandardSchema): ValueModel {
  const model = schemaToModel(schema, true);
  const takesNone = model.type === 'object' && Object.values(model.fields ?? {}).every(({ required }) => !required);
  return takesNone || parseValue('input', undefined, schema, false).why !== undefined ? model : { type: 'any' };
}

/** Defines the typed event of a kind of device message. `parse` checks the field of the message that has its values. */
function defineMessages(topic: string, field: string, parse: (value: unknown) => Parsed): DeviceMessages<unknown> {
  const validate: StandardSchema['~standard']['validate'] = (message) => {
    if (!isRecord(message)) return { issues: [{ message: 'it is not the message of a device' }] };
    const { value, why } = parse(message[field]);
    return why === undefined
      ? { value: { ...message, [field]: value } }
      : { issues: [{ message: why, path: [field] }] };
  };
  // Only gateways publish these messages, so the methods of a sender are left out.
  const event = defineEvent(topic, { schema: { '~standard': { validate } } });
  return {
    topic,
    subscribe: event.subscribe.bind(event),
    observe: event.observe.bind(event),
    read: event.read.bind(event),
    consumer: event.consumer.bind(event),
  };
}

function mapValues<In, Out>(
  members: Readonly<Record<string, In>> | undefined,
  convert: (member: In) => Out,
): Record<string, Out> | undefined {
  return members && Object.fromEntries(Object.entries(members).map(([name, member]) => [name, convert(member)]));
}
