/** The options of object types, of calls, and of what a method does with its object. */
import { boolean, choice, code, count, duration, fields, having, map, text } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import { isSchema } from '../../cluster/rpc/contract.ts';

/** Maximum length of a method name. */
export const methodLengthMax = 128;
const centuryMs = 100 * 365 * 86_400_000;

const functionField = code<(...parts: unknown[]) => unknown>('a function', (value) => typeof value === 'function');
const schemaField = code('a schema of a Standard Schema library, such as zod, valibot or arktype', isSchema);
const anyValue = code<unknown>('a value', () => true);

/** The options of a type that do not depend on the types of its state and methods. */
export const typeSettings = fields({
  /** After this time without a call, only the encoded state stays in memory. */
  idleMs: duration({ defaultValue: '30s', min: 10, max: '1d' }),
  /** A method that takes longer fails, and the next call runs. */
  methodMsMax: duration({ defaultValue: '30s', min: 10, max: '1h' }),
  /** Nodes that have each object, the owner included. @defaultValue that of the data nodes, but at least 2 */
  copies: choice([1, 2, 3]),
  /**
   * An object never has two owners, never starts again empty, and stops in a half without a majority. It needs a
   * registry. Where no node has a data directory, an explicit `true` also needs two nodes.
   * @defaultValue true, unless the type has `merge`, `copies: 1` or `stored: false`, the node has `strict: false`,
   * or it runs on loopback without a registry
   */
  strict: boolean(),
  /** Stores the state in the data directory, on nodes that have one. */
  stored: boolean({ defaultValue: true }),
  /**
   * Objects move in groups, the slots. A power of two up to 16,384, which can never change.
   * @defaultValue the number that the type already has in the cluster, and 256 for a new type
   */
  slots: count({ max: 16_384 }),
});

/** A whole definition. `ObjectDefinition` describes the first five fields, whose types depend on each other. */
export const definitionOptions = methodOptions({
  state: having(anyValue, { required: true, expected: 'the state of a new object, or a function that returns it' }),
  methods: map(functionField, { required: true }),
  reads: map(functionField, { defaultValue: {} }),
  schemas: map(fields({ input: schemaField, output: schemaField }), { defaultValue: {} }),
  merge: functionField,
  ...typeSettings.shape,
});

export const objectCallOptions = methodOptions({
  /** Timeout of the call, including the wait for a new owner. */
  timeoutMs: duration({ defaultValue: '10s', max: 0x7fff_ffff }),
  /** Sends the call again if the owner fails. The method may then run twice, but the state changes once. */
  repeat: boolean({ defaultValue: false }),
  /** Cancels the call. */
  signal: signal(),
});

export const scheduleOptions = methodOptions({
  /** Time until the first call. A negative time is due immediately. @defaultValue `every` */
  afterMs: duration({ min: -centuryMs, max: centuryMs }),
  /** Time between calls. Missed calls become one. @defaultValue one call */
  everyMs: duration({ min: 10, max: centuryMs }),
  /** The input of the method. */
  input: anyValue,
  /**
   * The name of the timer or reminder, which replaces an earlier one with the same name.
   * @defaultValue the name of the method
   */
  name: text({ min: 0, max: methodLengthMax }),
});
