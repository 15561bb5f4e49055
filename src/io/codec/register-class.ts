import { isData, isPlainObject, notData, isStringLike } from '../../base/data.ts';
import { ClusterError } from '../../base/errors.ts';
import { hasToJson, instanceToData, listFieldGetters } from '../../base/instances.ts';
import { describeGiven, optionError } from '../../base/option-checks.ts';
import { setJsonEncoder } from '../../base/plain-json.ts';
import { callback } from '../../config/kinds.ts';
import { methodOptions } from '../../config/method-options.ts';
import type { PlainData } from './plain-data-type.ts';

/** How the instances of a registered class are converted. */
export interface ClassOptions<Instance, Data> {
  /** Returns what is sent for an instance. It may contain other instances. @defaultValue the result of `toJSON`, or else the fields */
  readonly encode?: (instance: Instance) => Data;
  /**
   * Creates an instance from received data, which nothing has validated. Required for a class with `encode`, `toJSON`
   * or `#private` fields.
   * @defaultValue an object with the prototype of the class and the received fields; the constructor does not run
   */
  readonly decode?: (data: Data) => Instance;
}

interface RegisteredClass {
  readonly name: string;
  readonly className: string;
  encode(instance: object): unknown;
  decode(data: unknown): unknown;
}

const byName = new Map<string, RegisteredClass>();
const byPrototype = new WeakMap<object, RegisteredClass>();
const classOptions = methodOptions({ encode: callback(), decode: callback() });

/**
 * Lets the instances of a class arrive as instances, on all nodes of this process. `name` is sent and stored with them.
 * A process that has not registered it gets plain data. A subclass needs its own registration. Throws
 * `invalid-options`, or `in-use` if another class has the name.
 *
 * @example
 * registerClass('Order', Order);
 * registerClass('Decimal', Decimal, { decode: (text) => new Decimal(text) });
 */
export function registerClass<Instance extends object, Data = PlainData<Instance>>(
  name: string,
  type: { readonly name: string; readonly prototype: Instance },
  options: ClassOptions<NoInfer<Instance>, Data> = {},
): void {
  if (typeof name !== 'string' || !/^[\w.-]{1,64}$/.test(name)) {
    throw optionError('the name of a class', 'give 1 to 64 letters, digits, ".", "_" or "-"', name);
  }
  checkClass(name, type);
  classOptions.read('registerClass', options);
  const { prototype, name: className } = type;
  const { encode = instanceToData, decode = (data: unknown) => withPrototype(data, prototype) } = options;
  checkConversions(name, prototype, options);
  // A hot reload evaluates the same class again, so a class with the same name may replace the registration.
  const registeredClassName = byName.get(name)?.className ?? className;
  if (registeredClassName !== className) {
    throw new ClusterError('in-use', `the name ${name} is registered for the class ${registeredClassName}`);
  }
  const registered: RegisteredClass = { name, className, encode, decode };
  byName.set(name, registered);
  byPrototype.set(prototype, registered);
  if (options.encode !== undefined) setJsonEncoder(prototype, (instance) => registered.encode(instance));
}

/** Throws if the default conversions would lose or garble the state of an instance. */
function checkConversions(name: string, prototype: object, options: { encode?: unknown; decode?: unknown }): void {
  if (options.decode === undefined && (options.encode !== undefined || hasToJson(prototype))) {
    throw new ClusterError('invalid-options', `class ${name} has encode or toJSON, so it needs the option decode`);
  }
  if (options.encode === undefined && !hasToJson(prototype) && listFieldGetters(prototype).length > 0) {
    throw new ClusterError(
      'invalid-options',
      `class ${name} has #private fields, so it needs the options encode and decode`,
    );
  }
}

function checkClass(name: string, type: unknown): void {
  const prototype: unknown = typeof type === 'function' ? type.prototype : undefined;
  if (typeof prototype !== 'object') throw optionError(`class ${name}`, 'give a class', type);
  // The fast paths treat such instances as their built-in class, and would ignore the registration.
  const sample: unknown = Object.create(prototype);
  if ([Array, Map, Set].some((builtIn) => sample instanceof builtIn) || (isData(sample, 0) && !isStringLike(sample))) {
    const text = `class ${name} cannot be registered: arrays, maps, sets, dates and bytes always travel as the built-in type`;
    throw new ClusterError('invalid-options', text);
  }
}

function withPrototype(data: unknown, prototype: object): unknown {
  if (typeof data !== 'object' || data === null || !isPlainObject(data)) {
    throw new TypeError(`expected an object with its fields, but got ${describeGiven(data)}`);
  }
  return Object.setPrototypeOf(data, prototype);
}

/** Returns the registration of a value's class, if there is one. */
export function findClassOf(value: unknown): RegisteredClass | undefined {
  return typeof value === 'object' && value !== null ? byPrototype.get(Object.getPrototypeOf(value)) : undefined;
}

/**
 * A `Replacer` that converts an instance to the plain data that a process without its class registration would receive.
 */
export function encodeInstance(value: object): unknown {
  const registered = findClassOf(value);
  if (registered === undefined) return instanceToData(value);
  const data = registered.encode(value);
  // An `encode` that returns the instance itself has not converted it, which `notData` reports.
  return data === value ? notData : data;
}

export function findClassNamed(name: string): RegisteredClass | undefined {
  return byName.get(name);
}
