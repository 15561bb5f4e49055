import type { EventDefinition } from '../../cluster/bus/define-event.ts';
import type { Contexts } from '../../cluster/rpc/context-types.ts';
import type { HostNode } from '../../host/host-node.ts';
import type { Registry } from '../../state/registry/api.ts';
import type { ClusterConfig } from '../../state/resources/api/cluster-config.ts';
import type { AppendOptions, Streams } from '../../state/streams/api.ts';
import type { Devices } from '../devices/api.ts';
import type { Files } from '../files/api.ts';
import type { History } from '../history/api.ts';
import type { JobContract, Jobs, JobStart } from '../jobs/api.ts';
import type { SharedData } from '../shared/api.ts';
import type { TypedSchema } from '../../cluster/bus/schema.ts';
import type { KeyPlacement } from '../../state/placement/api.ts';
import type { Given } from '../../config/field.ts';
import type { objectCallOptions, scheduleOptions, typeSettings } from './options.ts';

/**
 * Keyed objects: for each type and key, one object in the cluster. Its state is replicated, and moves with it.
 */
export interface KeyedObjects {
  /**
   * Lets this node own objects of a type. While versions of a program differ, each object follows the definition of its
   * owner. Rejects with `in-use` or `invalid-options`, also if the type needs a registry and this node can expect none.
   */
  define<
    State,
    Methods extends ObjectMethods<State>,
    Reads extends ObjectReads<State> = NoMethods,
    Schemas extends ObjectSchemas = NoMethods,
  >(
    name: string,
    definition: CheckedDefinition<State, Methods, Reads, Schemas>,
  ): Promise<ObjectType<State, Methods, Reads, Schemas>>;
  define<State, Methods, Reads, Schemas extends ObjectSchemas = NoMethods>(
    type: ObjectType<State, Methods, Reads, Schemas>,
  ): Promise<ObjectType<State, Methods, Reads, Schemas>>;
  /**
   * The methods of one object, wherever it is. It sends nothing, and this node need not define the type. A key has 1 to
   * 4,000 bytes.
   */
  get<Type extends NamedType = NamedType>(type: Type | string, key: string): ObjectClient<Type>;
  /** Which node owns an object, as far as this node knows, and why. */
  explain(type: NamedType | string, key: string): Promise<KeyPlacement>;
}

/** An object type, identified by its name alone. */
export interface NamedType {
  readonly name: string;
}

/** A definition with its name. `defineObject` creates it. */
export interface ObjectType<
  State = unknown,
  Methods = unknown,
  Reads = unknown,
  Schemas = ObjectSchemas,
> extends NamedType {
  readonly definition: ObjectDefinition<State, Methods, Reads, Schemas>;
}

/** The state and the methods of a type. State, inputs and results are data, as in calls of services. */
export interface ObjectDefinition<State, Methods, Reads, Schemas = ObjectSchemas> extends Given<typeof typeSettings> {
  /** The state of a new object, or a function that returns it. */
  readonly state: State | ((key: string) => State);
  /**
   * The methods by name, which may change the object. The caller gets the result when the change is confirmed. If a
   * method throws, its changes are undone.
   */
  readonly methods: Methods & ObjectMethods<State>;
  /** Methods that change nothing. They are faster, and store no new object. */
  readonly reads?: Reads & ObjectReads<State>;
  /** The schemas of methods and reads, by name. They check calls, but not timers and reminders. @defaultValue no check */
  readonly schemas?: Schemas;
  /**
   * Resolves a conflict after both halves of a partition have changed an object, and returns the state to keep. With
   * it, a type is not strict by default.
   * @defaultValue with `strict: false`, the first state, and an event with the other
   */
  readonly merge?: (newer: State, older: State) => State;
}

/** Schemas of zod, valibot, arktype or another Standard Schema library, by the name of their method. */
export type ObjectSchemas = Readonly<
  Record<
    string,
    {
      /** Checks the input before the method runs. @defaultValue no check */
      readonly input?: TypedSchema<unknown, unknown>;
      /** Checks the result of the method. @defaultValue no check */
      readonly output?: TypedSchema<unknown, unknown>;
    }
  >
>;

/** A definition whose methods fit their schemas. */
export interface CheckedDefinition<State, Methods, Reads, Schemas> extends ObjectDefinition<
  State,
  Methods,
  Reads,
  Schemas
> {
  readonly methods: Methods &
    ObjectMethods<State> &
    CheckedMethods<CheckedObject<State>, NoInfer<Schemas>> &
    ThisType<Readonly<Methods> & ObjectMethods<State>>;
  readonly reads?: Reads & ObjectReads<State> & CheckedMethods<ObjectView<State>, NoInfer<Schemas>>;
}

type CheckedMethods<Self, Schemas> = {
  readonly [Name in keyof Schemas]?: (
    object: Self,
    input: SchemaType<Schemas[Name], 'input', 'output', never>,
  ) => Eventually<SchemaType<Schemas[Name], 'output', 'input', unknown>>;
};

type Eventually<Value> = Value | PromiseLike<Value>;

/**
 * The type that the schema `Option` of a method accepts (`input`) or returns (`output`), or `Otherwise` if there is no
 * such schema.
 */
type SchemaType<Schemas, Option extends string, Side extends 'input' | 'output', Otherwise> =
  Schemas extends Readonly<Record<Option, TypedSchema<infer In, infer Out>>>
    ? { input: In; output: Out }[Side]
    : Otherwise;

/** Methods that get their object and at most one input. */
export type ObjectMethods<State> = Readonly<Record<string, (object: CheckedObject<State>, input: never) => unknown>>;

/** Methods that only read their object. */
export type ObjectReads<State> = Readonly<Record<string, (object: ObjectView<State>, input: never) => unknown>>;

/** The reads of a type that has none. */
export type NoMethods = Readonly<Record<symbol, never>>;

/** The node on which a method runs. It is the program's `ClusterNode`, with the parts that a method may need. */
export interface ObjectNode extends HostNode {
  readonly context: Contexts;
  readonly config: ClusterConfig;
  readonly registry: Registry;
  readonly streams: Streams;
  readonly shared: SharedData;
  readonly jobs: Jobs;
  readonly devices: Devices;
  readonly files: Files;
  readonly history: History;
  readonly objects: KeyedObjects;
}

/** Options of `object.append`. Without `topic` and `key`, the key is that of the object. */
export interface ObjectAppendOptions extends Pick<AppendOptions, 'topic' | 'key' | 'id' | 'headers'> {}

/** The run to pass to `object.startJob`. Without an `id`, it gets a random one. */
export type ObjectJobStart<Input = unknown> = Partial<Omit<JobStart, 'input' | 'reuseId'>> &
  (undefined extends Input ? { readonly input?: Input } : { readonly input: Input });

/** An object as a read sees it. It is valid until the method ends. */
export interface ObjectView<State> {
  readonly key: string;
  readonly state: Readonly<State>;
  /** The node that owns the object now. What a method does through it happens at once, and is never rolled back. */
  readonly node: ObjectNode;
  /** The fencing token, for actions outside the cluster. Each later owner of a strict object has a higher one. */
  readonly token: number;
  /** True if earlier state may be missing, because all replicas were gone at once. Never true if the type is strict. */
  readonly isPartial: boolean;
}

/** An object as a method sees it. It is valid until the method ends. */
export interface KeyedObject<State> extends ObjectView<State> {
  state: State;
  /**
   * Resolves when the changes so far are confirmed. They stay even if the method throws later. Await it before an
   * external side effect.
   */
  save(): Promise<void>;
  /**
   * Appends to a stream if and only if the method's change is stored. The record waits with the state until the stream
   * has it, in the order of all that the object hands on. Throws `invalid-options`, `invalid-value`, and `overloaded` if
   * too much is waiting.
   */
  append(stream: string, value: unknown, options?: ObjectAppendOptions): void;
  /** Appends a typed event. If its schema refuses the value, the method fails. */
  append<Names extends string, Value>(
    stream: string,
    event: EventDefinition<Names, Value, unknown>,
    names: NoInfer<Readonly<Record<Names, string>>>,
    value: NoInfer<Value>,
  ): void;
  /**
   * Starts a run of a job if and only if the method's change is stored, like `append`, and returns its id. If the run is
   * invalid, the method fails.
   */
  startJob<Input>(job: string | JobContract<Input, unknown, unknown>, run: NoInfer<ObjectJobStart<Input>>): string;
  /** Deletes the state, the reminders and the timers when the method ends. What it has handed on is still delivered. */
  delete(): void;
  /** Calls a method later. A reminder is stored with the state, and is repeated until the method succeeds. */
  setReminder(method: string, schedule: ObjectSchedule): void;
  clearReminder(name: string): void;
  /** Calls a method or a read later. A timer keeps the object loaded, and ends when the object leaves this node. */
  setTimer(method: string, schedule: ObjectSchedule): void;
  clearTimer(name: string): void;
}

/**
 * The object that a method gets: a `KeyedObject` that also accepts a method itself, such as `this.expire`, in place of
 * its name. The compiler then checks the input.
 */
export interface CheckedObject<State> extends KeyedObject<State> {
  /** Calls a method later. A reminder is stored with the state, and is repeated until the method succeeds. */
  setReminder<Input extends unknown[] = [unknown?]>(
    method: string | ScheduledMethod<State, Input>,
    schedule: ObjectSchedule & ScheduledInput<Input>,
  ): void;
  /** Calls a method or a read later. A timer keeps the object loaded, and ends when the object leaves this node. */
  setTimer<Input extends unknown[] = [unknown?]>(
    method: string | ScheduledMethod<State, Input>,
    schedule: ObjectSchedule & ScheduledInput<Input>,
  ): void;
}

type ScheduledMethod<State, Input extends unknown[]> = (object: CheckedObject<State>, ...input: Input) => unknown;

/** The `input` of a schedule, which is required unless the method's parameter is optional. */
type ScheduledInput<Input extends unknown[]> = { readonly input?: NoInfer<Input[0]> } & Readonly<
  Record<[] extends Input ? never : 'input', unknown>
>;

/** When a timer or a reminder calls its method. It needs `after`, `every` or both. */
export interface ObjectSchedule extends Given<typeof scheduleOptions> {}

/** Options of one call. */
export interface ObjectCallOptions extends Given<typeof objectCallOptions> {}

/** The methods and reads of a type, as callers see them. */
export type ObjectClient<Type> = Type extends {
  readonly definition: ObjectDefinition<infer _State, infer Methods, infer Reads, infer Schemas>;
}
  ? {
      readonly [Name in keyof (Methods & Reads)]: ClientMethod<
        (Methods & Reads)[Name],
        Name extends keyof Schemas ? Schemas[Name] : unknown
      >;
    }
  : Readonly<Record<string, (input?: unknown, options?: ObjectCallOptions) => Promise<unknown>>>;

type ClientMethod<Method, Schemas> = Method extends (object: never, ...input: infer Input) => infer Output
  ? ClientFunction<
      Schemas extends { readonly input: TypedSchema<infer Sent, unknown> }
        ? undefined extends Sent
          ? [Sent?]
          : [Sent]
        : Input,
      SchemaType<Schemas, 'output', 'output', Awaited<Output>>
    >
  : never;

type ClientFunction<Input extends unknown[], Output> = [] extends Input
  ? (input?: Input[0], options?: ObjectCallOptions) => Promise<Output>
  : (input: Input[0], options?: ObjectCallOptions) => Promise<Output>;
