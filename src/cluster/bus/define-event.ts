import { ClusterError } from '../../core/errors.js';
import { checkOptionNames, describeGiven } from '../../core/option-checks.js';
import { parsePattern, segmentToText, topicSegment } from '../../core/topic.js';
import type { BusEvent } from './api.js';
import { decodeWith, type StandardSchema } from './schema.js';

/** The names in braces of a topic. */
export type TopicNames<Topic extends string> = Topic extends `${string}{${infer Name}}${infer Rest}`
  ? Name | TopicNames<Rest>
  : never;

/** A schema of zod, valibot, arktype or another Standard Schema library. */
export type EventSchema<In, Out> = StandardSchema & {
  readonly '~standard': { readonly types?: { readonly input: In; readonly output: Out } | undefined };
};

/** An event whose value has passed its schema. Its captures are the names as they were published, not escaped. */
export interface DefinedEvent<Names extends string, Value> extends Omit<BusEvent<Value>, 'captures'> {
  readonly captures: Readonly<Record<Names, string>>;
}

/** A kind of event, without its types. */
export interface EventDescription {
  readonly topic: string;
  readonly schema: StandardSchema;
  readonly description: string | undefined;
}

/** A kind of event. `bus` is the bus of a node, or the client of `scalebus/browser`. */
export interface EventDefinition<Names extends string, In, Out> extends EventDescription {
  /** Throws `invalid-value` for a value that the schema refuses. It sends the value as it is, because subscribers convert it. */
  publish<Options, Result>(
    bus: { publish(topic: string, value: unknown, options?: Options): Result },
    names: Readonly<Record<Names, string>>,
    value: In,
    options?: NoInfer<Options>,
  ): Result;
  /** A value that the schema refuses is reported like an error of the handler. `where` fixes some of the names. */
  subscribe<Options, Result>(
    bus: { subscribe(pattern: string, handler: (event: BusEvent) => unknown, options?: Options): Result },
    handler: (event: DefinedEvent<Names, Out>) => unknown,
    options?: NoInfer<Options> & {
      /** Only events whose topic has these values for its names. */
      readonly where?: Readonly<Partial<Record<Names, string>>>;
    },
  ): Result;
  /** Lists the event in the AsyncAPI document before a node first publishes it or subscribes to it. */
  declare(bus: object): void;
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
  schema: EventSchema<In, Out>,
  options: {
    /** Describes the event in the AsyncAPI document. */
    readonly description?: string;
  } = {},
): EventDefinition<TopicNames<Topic>, In, Out> {
  checkOptionNames(options, new Set(['description']), 'defineEvent');
  if (parsePattern(topic).length !== 1 || !/^\/[^*]*$/.test(topic)) {
    throw new ClusterError(
      'invalid-topic',
      `${topic}: begin with a slash, and give each open segment a name, such as {id}`,
    );
  }
  const decode = decodeWith(schema);
  const described = { topic, schema, description: options.description };
  const known = new Set(Array.from(topic.matchAll(placeholder), ([, name = '']) => name));
  const declare = (bus: object): void => {
    const events = eventsOf(bus);
    if (events.size < declaredMax) events.set(topic, described);
  };
  return {
    ...described,
    declare,
    publish: (bus, names, value, given) => {
      decode(value);
      declare(bus);
      return bus.publish(
        topic.replaceAll(placeholder, (_all, name: string) => toSegment(names, name)),
        value,
        given,
      );
    },
    subscribe: (bus, handler, given) => {
      const where = given?.where ?? {};
      checkOptionNames(where, known, 'where');
      const rest = given && { ...given };
      if (rest !== undefined) Reflect.deleteProperty(rest, 'where');
      const pattern = topic.replaceAll(placeholder, (all, name: string) =>
        Object.hasOwn(where, name) ? toSegment(where, name) : all,
      );
      declare(bus);
      return bus.subscribe(
        pattern,
        // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the schema has checked the value, and the pattern gives the names
        (event) => handler(toDefined(event, decode(event.value), where) as DefinedEvent<string, Out>),
        rest,
      );
    },
  };
}

const placeholder = /\{([^{}/]+)\}/g;
const declaredMax = 1000;

function toSegment(names: object, name: string): string {
  const value: unknown = Reflect.get(names, name);
  if (typeof value === 'string') return topicSegment(value);
  throw new ClusterError('invalid-topic', `give a text for {${name}}, not ${describeGiven(value)}`);
}

function toDefined({ topic, headers, source, captures: escaped }: BusEvent, value: unknown, where: object): BusEvent {
  const captures: Record<string, string> = { ...where };
  for (const name in escaped) captures[name] = segmentToText(escaped[name] ?? '');
  return { topic, value, headers, source, captures };
}

/** A file that is shared with browsers takes `defineEvent` from `scalebus/browser`, which is a second copy of this code. */
const tableKey = Symbol.for('scalebus.events');

/** The kinds of events that were used with a bus, by topic. */
export function eventsOf(bus: object): Map<string, EventDescription> {
  if (!(tableKey in globalThis)) Reflect.defineProperty(globalThis, tableKey, { value: new WeakMap() });
  const table: WeakMap<object, Map<string, EventDescription>> = Reflect.get(globalThis, tableKey);
  let events = table.get(bus);
  if (events === undefined) table.set(bus, (events = new Map()));
  return events;
}
