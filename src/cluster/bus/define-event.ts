/**
 * Typed events. `defineEvent` pairs a topic template, such as `/boiler/{id}/report`, with a schema. The resulting
 * definition wraps the methods of a bus or a stream: it fills in the placeholders, validates values, and gives handlers
 * the placeholder values as `captures`. Definitions are also recorded for each bus that uses them, so that its AsyncAPI
 * document can list them.
 */
import type { Observable } from 'rxjs';
import { ClusterError } from '../../base/errors.ts';
import { describeGiven, optionError } from '../../base/option-checks.ts';
import { findTopicError, segmentToText, topicSegment } from '../../base/topic.ts';
import { checkOptionNames } from '../../config/option-names.ts';
import type {
  BusApi,
  BusEvent,
  ConfirmOptions,
  ConfirmReport,
  EventHandler,
  PublishOptions,
  SubscribeOptions,
} from './api.ts';
import {
  conversionKey,
  type EventConversion,
  invalidEventKey,
  receiverKey,
  refusedEventKey,
  type ReceiverVersion,
  type RefusedEvent,
  versionHeader,
} from './event-conversion.ts';
import type { BusObservable } from './observe.ts';
import { decodeWith, filterWith, hasStandard, type StandardSchema, type TypedSchema } from './schema.ts';

/** The union of the placeholder names in a topic template. */
export type TopicNames<Topic extends string> = Topic extends `${string}{${infer Name}}${infer Rest}`
  ? Name | TopicNames<Rest>
  : never;

/** An event whose value has passed its schema. Its captures are the values as they were published, not escaped. */
export interface DefinedEvent<Names extends string, Value> extends Omit<BusEvent<Value>, 'captures'> {
  readonly captures: Readonly<Record<Names, string>>;
}

/** An event definition without its type parameters. */
export interface EventDescription {
  readonly topic: string;
  /** For an event without a schema, a schema that accepts every value. */
  readonly schema: StandardSchema;
  readonly description: string | undefined;
}

interface Where<Names extends string> {
  /** Selects only events whose topic has these placeholder values. */
  readonly where?: Readonly<Partial<Record<Names, string>>>;
}

/**
 * A stream event with the types of a definition. The stream's own types are inferred, because the bus does not depend
 * on streams.
 */
type Stored<Event, Names extends string, Value> = Omit<Event, 'value' | 'captures'> & DefinedEvent<Names, Value>;

interface OnGap<Options> {
  /** Called where records are missing, and for each value that the schema refuses. */
  readonly onGap?: (gap: GapOf<Options> | RefusedEvent) => void;
}

type GapOf<Options> = Options extends { readonly onGap?: (gap: infer Gap) => void } ? Gap : never;

/** The type of a stream consumer whose events have the types of a definition. */
type Consumed<Consumer, Names extends string, Value> = Consumer extends AsyncIterable<infer Delivery> & {
  handle(handle: (event: infer Event) => unknown, options?: infer Options): infer Stop;
}
  ? Omit<Consumer, 'handle' | typeof Symbol.asyncIterator> &
      AsyncIterable<Stored<Delivery, Names, Value>> & {
        handle(handle: (event: Stored<Event, Names, Value>) => unknown, options?: Options): Stop;
      }
  : never;

/**
 * A kind of event. `bus` is the bus of a node; `publish` and `subscribe` also take the client of `scalebus/browser`. A
 * sender checks the value, fails with `invalid-value`, and sends it without the fields that the schema does not keep.
 * A receiver checks it again and gets what the schema returns.
 */
export interface EventDefinition<Names extends string, In, Out> extends EventDescription {
  publish<Options, Result>(
    bus: { publish(topic: string, value: unknown, options?: Options): Result },
    names: Readonly<Record<Names, string>>,
    value: In,
    options?: NoInfer<Options>,
  ): Result;
  publishConfirmed(
    bus: Pick<BusApi, 'publishConfirmed'>,
    names: Readonly<Record<Names, string>>,
    value: In,
    options?: ConfirmOptions,
  ): Promise<ConfirmReport>;
  /** A value that the schema refuses is reported like an error of the handler. `where` fixes some of the names. */
  subscribe<Options, Result>(
    bus: { subscribe(pattern: string, handler: (event: BusEvent) => unknown, options?: Options): Result },
    handler: (event: DefinedEvent<Names, Out>) => unknown,
    options?: NoInfer<Options> & Where<Names>,
  ): Result;
  /** Like `subscribe`, as an Observable. A refused value does not end it. */
  observe(
    bus: { observe(pattern: string, options?: SubscribeOptions): BusObservable },
    options?: SubscribeOptions & Where<Names>,
  ): Observable<DefinedEvent<Names, Out>> & Pick<BusObservable, 'ready' | 'stop'> & Disposable;
  /** Stores the event in a stream. */
  append<Options, Result>(
    stream: { append(value: unknown, options?: Options): Promise<Result> },
    names: Readonly<Record<Names, string>>,
    value: In,
    options?: Omit<NoInfer<Options>, 'topic'>,
  ): Promise<Result>;
  /**
   * Reads the events of this kind from a stream. A value that the schema refuses is a gap with the reason `invalid`.
   */
  read<Options, Event>(
    stream: { read(options?: Options): AsyncIterable<Event> },
    options?: Omit<NoInfer<Options>, 'topics' | 'onGap'> & Where<Names> & OnGap<NoInfer<Options>>,
  ): AsyncIterable<Stored<Event, Names, Out>> & { toObservable(): Observable<Stored<Event, Names, Out>> };
  /** A consumer of the events of this kind. A value that the schema refuses counts as a failed attempt. */
  consumer<Options, Consumer>(
    stream: { consumer(name: string, options?: Options): Consumer },
    name: string,
    options?: Omit<NoInfer<Options>, 'topics'> & Where<Names>,
  ): Consumed<Consumer, Names, Out>;
  /** Lists the event in the AsyncAPI document before a node first publishes it or subscribes to it. */
  declare(bus: object): void;
}

/** Options of `defineEvent`. */
export interface EventOptions<In, Out> {
  /** Checks each value, and selects the fields that are sent. It must be synchronous. @defaultValue no check */
  readonly schema?: TypedSchema<In, Out>;
  /** Describes the event in the AsyncAPI document. */
  readonly description?: string;
  /**
   * Semantic version, such as `1.0.0`. Raise the minor version when you add a field. A group prefers members that have at
   * least the version of an event, and a node warns when one of its receivers has not.
   * @defaultValue none
   */
  readonly version?: string;
  /** Has no effect: a consumer of a stream always waits for its upgrade, and a subscription gets every event. */
  readonly strictVersions?: boolean;
}

/**
 * Gives the events of a topic a type. Throws `invalid-topic` or `invalid-options`.
 *
 * @example
 * const report = defineEvent('/boiler/{id}/report', z.object({ temperature: z.number() }));
 * report.subscribe(node.bus, ({ captures, value }) => show(captures.id, value.temperature));
 * report.publish(node.bus, { id: 'b1' }, { temperature: 21.5 });
 */
export function defineEvent<Topic extends string, In, Out>(
  topic: Topic,
  schema: TypedSchema<In, Out>,
  options?: Omit<EventOptions<In, Out>, 'schema'>,
): EventDefinition<TopicNames<Topic>, In, Out>;
/**
 * Defines an event with the schema as an option. If you specify `In`, the compiler knows the placeholder names only if
 * you specify `Topic` too.
 *
 * @example
 * const paid = defineEvent<{ cents: number }>('/order/{id}/paid');
 */
export function defineEvent<In = unknown, Topic extends string = string, Out = In>(
  topic: Topic,
  options?: EventOptions<In, Out>,
): EventDefinition<string extends Topic ? string : TopicNames<Topic>, In, Out>;
export function defineEvent(
  topic: string,
  schemaOrOptions: StandardSchema | EventOptions<unknown, unknown> = {},
  extraOptions: object = {},
): EventDescription {
  const options: EventOptions<unknown, unknown> = hasStandard(schemaOrOptions)
    ? { ...extraOptions, schema: schemaOrOptions }
    : schemaOrOptions;
  checkOptionNames(options, new Set(['schema', 'description', 'version', 'strictVersions']), 'defineEvent');
  checkTopic(topic);
  const { schema = anyValue, description, version } = options;
  if (version !== undefined && !/^\d+\.\d+\.\d+\S{0,64}$/.test(version)) {
    throw optionError('version', "give a semantic version such as '1.0.0'", version);
  }
  return { topic, schema, description, ...createMethods({ ...options, topic }, schema) };
}

/** Validates a topic template without `parsePattern`, which would make up an eighth of the browser client. */
function checkTopic(topic: unknown): void {
  const text = String(topic);
  const names = text.match(placeholder) ?? [];
  // Replace each placeholder and MQTT wildcard with a literal segment, and validate the result as a plain topic.
  const problem = findTopicError(text.replaceAll(/\/(?:\{[A-Za-z_]\w*\}|\+|#(?=\/?$))(?=\/|$)/g, '/x'));
  if (problem === undefined && text === topic && text.startsWith('/') && new Set(names).size === names.length) return;
  const advice = 'begin with a slash, and give each open segment a name of its own, such as {id}';
  throw new ClusterError('invalid-topic', `${text}: ${problem === undefined ? '' : `${problem}; `}${advice}`);
}

const anyValue: StandardSchema = { '~standard': { validate: (value) => ({ value }) } };

/** Implements the methods of `EventDefinition`, untyped. */
function createMethods(declared: DeclaredEvent, schema: StandardSchema): object {
  const [decode, filter] = [decodeWith(schema), filterWith(schema)];
  const { topic, version } = declared;
  const receiver: ReceiverVersion = { pattern: topic.replaceAll(placeholder, '*'), version };
  const withVersion = (options?: PublishOptions): PublishOptions | undefined =>
    version === undefined
      ? options
      : { ...options, headers: { ...options?.headers, [versionHeader]: `${version} ${receiver.pattern}` } };
  const placeholderNames = new Set(topic.match(placeholder)?.map((part) => part.slice(1, -1)));
  const declare = <Bus extends object>(bus: Bus): Bus => {
    const events = eventsOf(bus);
    if (events.size < declaredMax) events.set(topic, declared);
    return bus;
  };
  const toSent = (names: object, value: unknown): [topic: string, value: unknown] => {
    try {
      const filtered = filter(value);
      return [topic.replaceAll(placeholder, (_all, name: string) => toSegment(names, name)), filtered];
    } catch (error) {
      if (error instanceof ClusterError) Reflect.defineProperty(error, invalidEventKey, {});
      throw error;
    }
  };
  const toReceived = (value: unknown): unknown => {
    try {
      return decode(value);
    } catch (error) {
      if (error instanceof ClusterError) Reflect.defineProperty(error, refusedEventKey, {});
      throw error;
    }
  };
  // Turns `where` into a pattern, and returns it with the other options and the function that validates each event.
  const toSubscription = (options: Where<string> = {}): [pattern: string, rest: object, convert: EventConversion] => {
    const { where = {}, ...rest } = options;
    checkOptionNames(where, placeholderNames, 'where');
    const pattern = topic.replaceAll(placeholder, (all, name: string) =>
      Object.hasOwn(where, name) ? toSegment(where, name) : all,
    );
    return [pattern, { ...rest, [receiverKey]: receiver }, (event) => toDefined(event, toReceived(event.value), where)];
  };
  const toStreamOptions = (options?: Where<string>): object => {
    const [pattern, rest, convert] = toSubscription(options);
    const parts = pattern.split('/');
    const withCaptures: EventConversion = (event) => convert({ ...event, captures: toCaptures(parts, event.topic) });
    // Drop the placeholder names, so that program versions with different names share a consumer.
    return { ...rest, topics: [pattern.replaceAll(placeholder, '*')], [conversionKey]: withCaptures };
  };
  return {
    declare: (bus: object) => void declare(bus),
    publish: (bus: Target, names: object, value: unknown, options?: object) => {
      const [filledTopic, filtered] = toSent(names, value);
      return declare(bus).publish(filledTopic, filtered, withVersion(options));
    },
    publishConfirmed: async (bus: Target, names: object, value: unknown, options?: object) =>
      declare(bus).publishConfirmed(...toSent(names, value), withVersion(options)),
    subscribe: (bus: Target, handler: EventHandler, options?: object) => {
      const [pattern, rest, convert] = toSubscription(options);
      return declare(bus).subscribe(pattern, (event: BusEvent) => handler(convert(event)), rest);
    },
    observe: (bus: Target, options?: object) => {
      const [pattern, rest, convert] = toSubscription(options);
      return declare(bus).observe(pattern, { ...rest, [conversionKey]: convert });
    },
    append: async (stream: Target, names: object, value: unknown, options?: object) => {
      const [filledTopic, filtered] = toSent(names, value);
      return stream.append(filtered, { ...withVersion(options), topic: filledTopic });
    },
    read: (stream: Target, options?: object) => stream.read(toStreamOptions(options)),
    consumer: (stream: Target, name: string, options?: object) => stream.consumer(name, toStreamOptions(options)),
  };
}

/** A bus or a stream. Each method of a definition calls the method of the same name. */
type Target = Record<keyof EventDefinition<string, unknown, unknown>, (...parts: unknown[]) => unknown>;

/** An event as the AsyncAPI document needs it. */
export interface DeclaredEvent extends EventOptions<unknown, unknown> {
  readonly topic: string;
}

const placeholder = /\{([^{}/]+)\}/g;
/** Maximum number of event definitions that are recorded per bus. */
const declaredMax = 1000;

function toSegment(names: object, name: string): string {
  const value: unknown = Reflect.get(names, name);
  if (typeof value === 'string') return topicSegment(value);
  throw new ClusterError('invalid-topic', `give a string for {${name}}, not ${describeGiven(value)}`);
}

/** Extracts the captures from a topic, because stream events have none. */
function toCaptures(parts: readonly string[], topic: string): Record<string, string> {
  const segments = topic.split('/');
  return Object.fromEntries(
    parts.flatMap((part, index) => (part.startsWith('{') ? [[part.slice(1, -1), segments[index] ?? '']] : [])),
  );
}

/** Builds the event for a handler. Its captures are the fixed values of `where` and the unescaped topic segments. */
function toDefined({ topic, headers, source, captures: escaped }: BusEvent, value: unknown, where: object): BusEvent {
  const captures: Record<string, string> = { ...where };
  for (const name in escaped) captures[name] = segmentToText(escaped[name] ?? '');
  return { topic, value, headers, source, captures };
}

/**
 * Key of the global table of definitions. It is global because a file shared with browsers imports `defineEvent` from
 * `scalebus/browser`, which is a second copy of this code.
 */
const tableKey = Symbol.for('scalebus.events');

/** Returns the event definitions that were used with a bus, by topic. */
export function eventsOf(bus: object): Map<string, DeclaredEvent> {
  if (!(tableKey in globalThis)) Reflect.defineProperty(globalThis, tableKey, { value: new WeakMap() });
  const table: WeakMap<object, Map<string, DeclaredEvent>> = Reflect.get(globalThis, tableKey);
  let events = table.get(bus);
  if (events === undefined) table.set(bus, (events = new Map()));
  return events;
}
