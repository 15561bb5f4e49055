import type { StandardSchema } from '../../../cluster/bus/schema.ts';

/** The type and constraints of a value. */
export interface ValueModel {
  /** The type of the value. `time` is milliseconds since 1970 or ISO 8601 text. */
  readonly type: 'number' | 'integer' | 'boolean' | 'text' | 'time' | 'object' | 'list' | 'any';
  /** Display name. */
  readonly title?: string;
  /** Unit of the value, for display. */
  readonly unit?: string;
  /** The lowest number that is allowed. */
  readonly min?: number;
  /** The highest number that is allowed. */
  readonly max?: number;
  /** Maximum length of a string or an array. */
  readonly lengthMax?: number;
  /** The only values that are allowed. */
  readonly oneOf?: readonly (string | number | boolean)[];
  /** The known fields of an object. */
  readonly fields?: Readonly<Record<string, ValueModel>>;
  /** Each item of a list, or each value of an object whose names are free. */
  readonly items?: ValueModel;
  /** For a field of an object: whether the field must be present. */
  readonly required?: boolean;
  /** For a property: whether the `write` command may set it. */
  readonly write?: boolean;
}

/** An event that devices of a product send. */
export interface EventModel {
  /** Display name. */
  readonly title?: string;
  /** Model of the event's payload. */
  readonly data?: ValueModel;
}

/** A command that devices of a product understand. */
export interface CommandModel {
  /** Display name. */
  readonly title?: string;
  /** Model of the command's input. */
  readonly input?: ValueModel;
  /** Model of the device's reply. */
  readonly output?: ValueModel;
}

/** A request that devices of a product send, and that the back end responds to. */
export interface RequestModel {
  /** Display name. */
  readonly title?: string;
  /** Model of what the device sends. */
  readonly input?: ValueModel;
  /** Model of the response. */
  readonly output?: ValueModel;
}

/** What the devices of a product send and understand. A part that is missing is not checked. */
export interface ThingModel {
  /** The values that a device reports, by name. */
  readonly properties?: Readonly<Record<string, ValueModel>>;
  /** The events that a device sends, by name. */
  readonly events?: Readonly<Record<string, EventModel>>;
  /** The commands that a device understands, by name. */
  readonly commands?: Readonly<Record<string, CommandModel>>;
  /** The requests that a device sends, by name. */
  readonly requests?: Readonly<Record<string, RequestModel>>;
}

/**
 * How the cluster treats the devices of a product. For a missing field, and without a product, the default of the
 * gateway applies.
 */
export interface ProductPolicy {
  /** Whether a message with an invalid value is accepted and counted, or refused. @defaultValue 'count' */
  readonly ifInvalid?: 'count' | 'refuse';
  /** Whether a device that is not in the directory is accepted, added to the directory, or refused. */
  readonly ifUnknown?: 'accept' | 'register' | 'refuse';
  /** Whether a device is accepted if its record is in an unreachable part of the cluster. */
  readonly ifUnreachable?: 'accept' | 'refuse';
  /** A device without its own connection is online for this time after each message. */
  readonly onlineForMs?: number;
  /** A connected device is silent after this time without a message. */
  readonly silentAfterMs?: number;
  /** The field of a report that has the time of its measurement. */
  readonly timeField?: string;
  /** Time zone of timestamps that do not specify one. @defaultValue 'UTC' */
  readonly timeZone?: string;
  /** With `false`, the first reply ends a command, also if it has `more`. @defaultValue true */
  readonly replyParts?: boolean;
  /** Lets the product's devices log in with the MD5 signature of JetLinks. */
  readonly login?: 'jetlinks';
  /** The client ids that the product's devices may use at a broker, with `{device}` and `*`. */
  readonly clientIds?: readonly string[];
  /** The products whose unknown devices a device of this product may register as its children. */
  readonly registersChildren?: readonly string[];
}

/** A product as plain data. */
export interface ProductModel extends ThingModel, ProductPolicy {
  /** The first part of the name of each device, `product/id`. */
  readonly name: string;
  /** Display name. */
  readonly title?: string;
  /** The settings that the entry of a device may have, by name. If omitted, settings are not checked. */
  readonly settings?: Readonly<Record<string, ValueModel>>;
}

/** The schemas of a command or a request. */
export interface ExchangeSchemas {
  readonly input?: StandardSchema;
  readonly output?: StandardSchema;
}

/** The schemas that were given to `defineProduct`, by the name of their member. */
export interface ProductSchemas {
  readonly properties: ReadonlyMap<string, StandardSchema>;
  readonly settings: ReadonlyMap<string, StandardSchema>;
  readonly events: ReadonlyMap<string, StandardSchema | undefined>;
  readonly commands: ReadonlyMap<string, ExchangeSchemas>;
  readonly requests: ReadonlyMap<string, ExchangeSchemas>;
}

/** How the devices of a product get their own secrets. Separate from the model, because users can read the model. */
export interface Provisioning {
  /** The current secret, and possibly a previous one with its expiry in milliseconds since 1970. */
  readonly secrets: readonly { readonly text: string; readonly untilMs: number }[];
  readonly devices: 'registered' | 'any';
  /** The provisioning key by which ThingsBoard devices identify the product. */
  readonly key: string;
}

/** Result of validating a value against a product model. */
export interface Checked<T> {
  /** The value to pass on. Strings that represent numbers or booleans are converted. The input is never mutated. */
  readonly value: T;
  /** The first validation error, such as `temperature is 900, above the maximum 150`. */
  readonly why: string | undefined;
  /** True if the message must be refused, for the reason in `why`. */
  readonly isRefused: boolean;
}

/**
 * A kind of device, with its validators. They never throw, and count invalid and unknown values in the node's metrics.
 */
export interface Product {
  readonly model: ProductModel;
  readonly provisioning?: Provisioning | undefined;
  /** The schemas of the product's contract, if this node has used one. The validators apply them after the model. */
  readonly schemas?: ProductSchemas | undefined;
  /** Validates a report. With `isPartial`, objects may omit required fields. */
  checkReport(
    properties: Readonly<Record<string, unknown>>,
    isPartial?: boolean,
  ): Checked<Readonly<Record<string, unknown>>>;
  /**
   * Parses the timestamp in the `timeField` of `values`, in any unit, and returns `NaN` if it is not a time. Defined
   * only if the product has a `timeField`. `fromLocal` converts a time without a zone.
   */
  readonly findTime?:
    | ((
        values: unknown,
        fromLocal?: (clockMs: number, offsetAt: (timeMs: number) => number) => number,
      ) => number | undefined)
    | undefined;
  checkEvent(event: string, data: unknown): Checked<unknown>;
  /** Validates a device's request like an event, but always refuses one that is invalid or not in the model. */
  checkRequest(name: string, input: unknown): Checked<unknown>;
  /**
   * Validates a command. An invalid one is always refused. The input of `read` is a list of property names, and the
   * input of `write` is an object of properties.
   */
  checkCommand(name: string, input: unknown): Checked<unknown>;
}
