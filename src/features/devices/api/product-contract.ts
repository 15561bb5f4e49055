/** The types of a product's contract, which `defineProduct` returns, and the types of values that follow from it. */
import type { EventDefinition } from '../../../cluster/bus/define-event.ts';
import type { TypedSchema } from '../../../cluster/bus/schema.ts';
import type { ValueQuality } from './device.ts';
import type { ProductSchemas } from './product.ts';

/**
 * A contract without its types. It is also the product's document, so `resources.apply` and `loadProducts` take it in
 * place of a file.
 */
export interface ProductDescription {
  readonly name: string;
  /** The name of the document in errors and in the history of resources. */
  readonly file: string;
  /** The product as a YAML document. */
  readonly text: string;
  /** The schemas, for the node that uses the contract. */
  readonly schemas: ProductSchemas;
  /** For the compiler only; there is no such field at run time. */
  readonly types?: ProductMembers;
}

/** The members of a product by name, as they were given to `defineProduct`. */
export interface ProductMembers {
  readonly properties: object;
  readonly events: object;
  readonly commands: object;
  readonly requests: object;
  readonly settings: object;
}

/** The members of a contract. */
export type MembersOf<Contract extends ProductDescription> = NonNullable<Contract['types']>;

/** A product as gateways and their users know it. `defineProduct` makes it. */
export interface ProductContract<Members extends ProductMembers> extends ProductDescription {
  /** The reports of all devices of the product. */
  readonly reports: DeviceMessages<DeviceReport<PropertyValues<Members['properties']>>>;
  /** The events of all devices of the product, by name. */
  readonly events: {
    readonly [Name in keyof Members['events']]: DeviceMessages<
      DeviceEvent<MemberType<Members['events'][Name], 'data', 'output'>>
    >;
  };
  /** For the compiler only; there is no such field at run time. */
  readonly types?: Members;
}

/**
 * The reading side of a typed event, whose `topic` has the placeholder `{device}`. A message that does not fit the
 * contract is refused like any typed event that fails its schema.
 */
export type DeviceMessages<Value> = Pick<
  EventDefinition<'device', never, Value>,
  'topic' | 'subscribe' | 'observe' | 'read' | 'consumer'
>;

interface DeviceMessageHead {
  readonly product: string;
  /** The id of the device. */
  readonly device: string;
  /** When the device measured, or else when the message arrived, in milliseconds since 1970. */
  readonly timeMs: number;
}

/** The value of a report on the bus. */
export interface DeviceReport<Properties = Readonly<Record<string, unknown>>> extends DeviceMessageHead {
  readonly properties: Properties;
  /** True if the objects in `properties` have only the fields that have changed. */
  readonly partial?: true;
  /** The values that are not good, by their paths, such as `Motor.rpm`. */
  readonly quality?: Readonly<Record<string, ValueQuality>>;
}

/** The value of a device's event on the bus. */
export interface DeviceEvent<Data = unknown> extends DeviceMessageHead {
  readonly event: string;
  readonly data: Data;
}

/** A sender gives the `input` of a schema, and a receiver gets its `output`. */
type Side = 'input' | 'output';

type SchemaType<Schema, Of extends Side> =
  Schema extends TypedSchema<infer In, infer Out> ? { input: In; output: Out }[Of] : never;

/** The type of a property or a setting, which is declared as a schema or as `{ schema }`. */
type ValueType<Member, Of extends Side> = SchemaType<
  Member extends { readonly '~standard': unknown } ? Member : Member[keyof Member & 'schema'],
  Of
>;

/** The type of one part of an event, a command or a request. Without a schema for that part, it is `Otherwise`. */
export type MemberType<Member, Part extends string, Of extends Side, Otherwise = unknown> =
  Member extends Readonly<Record<Part, infer Schema>> ? SchemaType<Schema, Of> : Otherwise;

/** Some properties or settings, as a reader gets them. */
export type PropertyValues<Properties> = {
  readonly [Name in keyof Properties]?: ValueType<Properties[Name], 'output'>;
};

/** Some properties or settings, as a sender gives them. `Extra` is allowed for each. */
export type GivenValues<Properties, Extra = never> = [keyof Properties] extends [never]
  ? Readonly<Record<string, never>>
  : { readonly [Name in keyof Properties]?: ValueType<Properties[Name], 'input'> | Extra };

/** The properties that have `write: true`. */
export type Writable<Properties> = {
  readonly [
    Name in keyof Properties as Properties[Name] extends { readonly write: true } ? Name : never
  ]: Properties[Name];
};

/** The declared commands of a product, and `read` and `write` unless it declares them. */
export type CommandsOf<Members extends ProductMembers> = Members['commands'] &
  Omit<
    {
      readonly read: {
        readonly input: TypedSchema<
          readonly (keyof Members['properties'])[] | undefined,
          readonly (keyof Members['properties'])[]
        >;
      };
      readonly write: {
        readonly input: TypedSchema<
          GivenValues<Writable<Members['properties']>>,
          PropertyValues<Writable<Members['properties']>>
        >;
      };
    },
    keyof Members['commands']
  >;

/** The arguments that follow the name of an event, a command or a request. The value is optional if its schema allows. */
export type ValueArguments<Member, Part extends string, Options> =
  undefined extends MemberType<Member, Part, 'input', undefined>
    ? [value?: MemberType<Member, Part, 'input', undefined>, options?: Options]
    : [value: MemberType<Member, Part, 'input', undefined>, options?: Options];

/** The result of a command, or the response to a request, as its caller gets it. */
export type OutputOf<Member> = MemberType<Member, 'output', 'output'>;

/** The handlers of commands or requests. A program may serve only some of them. */
export type MemberHandlers<Members, Context> = [keyof Members] extends [never]
  ? Readonly<Record<string, never>>
  : {
      readonly [Name in keyof Members]?: (
        input: MemberType<Members[Name], 'input', 'output'>,
        context: Context,
      ) => MemberType<Members[Name], 'output', 'input'> | PromiseLike<MemberType<Members[Name], 'output', 'input'>>;
    };
