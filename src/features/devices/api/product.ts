/** What a value may be. `time` is milliseconds since 1970 or ISO 8601 text. */
export interface ValueModel {
  /** The type of the value. `time` is milliseconds since 1970 or ISO 8601 text. */
  readonly type: 'number' | 'integer' | 'boolean' | 'text' | 'time' | 'object' | 'list' | 'any';
  /** A name for people. */
  readonly title?: string;
  /** The unit of the value, for people to read. */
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
  /** For a field of an object: it must be there. */
  readonly required?: boolean;
  /** For a property: the command `write` may set it. */
  readonly write?: boolean;
}

/** An event that devices of a product send. */
export interface EventModel {
  /** A name for people to read. */
  readonly title?: string;
  /** What the event carries. */
  readonly data?: ValueModel;
}

/** A command that devices of a product understand. */
export interface CommandModel {
  /** A name for people to read. */
  readonly title?: string;
  /** What the command takes. */
  readonly input?: ValueModel;
  /** What the device answers. */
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
}

/** How the cluster treats the devices of a product. For a missing field, and without a product, the default of the gateway applies. */
export interface ProductPolicy {
  /** A message with a wrong value passes and is counted, or is refused. @defaultValue 'count' */
  readonly ifInvalid?: 'count' | 'refuse';
  /** A device that the directory does not have: it is accepted, added to the directory, or refused. */
  readonly ifUnknown?: 'accept' | 'register' | 'refuse';
  /** A device whose record is in a part of the cluster that cannot be reached. */
  readonly ifUnreachable?: 'accept' | 'refuse';
  /** A device without its own connection is online for this time after each message. */
  readonly onlineForMs?: number;
  /** A connected device is silent after this time without a message. */
  readonly silentAfterMs?: number;
  /** The field of a report that has the time of its measurement. */
  readonly timeField?: string;
  /** The zone of a time that names none. @defaultValue 'UTC' */
  readonly timeZone?: string;
  /** With `false`, the first reply ends a command, also if it has `more`. @defaultValue true */
  readonly replyParts?: boolean;
  /** Its devices may log in with the MD5 signature of JetLinks. */
  readonly login?: 'jetlinks';
  /** The client ids that its devices may use at a broker, with `{device}` and `*`. */
  readonly clientIds?: readonly string[];
  /** The products whose unknown devices it may register as its children. */
  readonly registersChildren?: readonly string[];
}

/** A product as plain data. */
export interface ProductModel extends ThingModel, ProductPolicy {
  /** The first part of the name of each device, `product/id`. */
  readonly name: string;
  /** A name for people to read. */
  readonly title?: string;
  /** The settings that the entry of a device may have, by name. Without it they are not checked. */
  readonly settings?: Readonly<Record<string, ValueModel>>;
}

/** How the devices of a product get their own secrets. It is no part of the model, which people can read. */
export interface Provisioning {
  /** The present secret, and perhaps an old one with its end in milliseconds since 1970. */
  readonly secrets: readonly { readonly text: string; readonly untilMs: number }[];
  readonly devices: 'registered' | 'any';
  /** What devices of ThingsBoard call the product. */
  readonly key: string;
}

/** The result of a check. */
export interface Checked<T> {
  /** The value to pass on. Texts that stand for numbers or booleans are converted. The given value is never changed. */
  readonly value: T;
  /** The first mistake, such as `temperature is 900, above the maximum 150`. */
  readonly why: string | undefined;
  /** The message must not pass. `why` says why. */
  readonly isRefused: boolean;
}

/** A kind of device. Its checks never throw. They count wrong and unknown values in the metrics of the node. */
export interface Product {
  readonly model: ProductModel;
  readonly provisioning?: Provisioning | undefined;
  /** The objects of a partial report may lack required fields. */
  checkReport(
    properties: Readonly<Record<string, unknown>>,
    isPartial?: boolean,
  ): Checked<Readonly<Record<string, unknown>>>;
  /** The time in the field `timeField` of these values, in any unit; `NaN` if it is no time. Only a product with that field has this method. `fromLocal` converts a time without a zone. */
  readonly findTime?:
    | ((
        values: unknown,
        fromLocal?: (clockMs: number, offsetAt: (timeMs: number) => number) => number,
      ) => number | undefined)
    | undefined;
  checkEvent(event: string, data: unknown): Checked<unknown>;
  /** A wrong command is always refused. The input of `read` is a list of property names; that of `write` is an object of properties. */
  checkCommand(name: string, input: unknown): Checked<unknown>;
}
