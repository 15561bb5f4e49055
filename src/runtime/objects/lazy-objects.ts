import { ClusterError, readField } from '../../core/errors.js';
import { describeGiven } from '../../core/option-checks.js';
import { defineObject, isMethodName } from '../../object/define-object.js';
import type { NodeObjects, ObjectAddress } from '../../object/node-objects.js';
import type { KeyedObjects, NamedType, ObjectCallOptions, ObjectClient, ObjectType } from '../../spi/objects.js';
import type { KeyPlacement } from '../../spi/placement.js';

/** Loads the module of keyed objects at its first use: other programs do not pay for it. */
export class LazyObjects implements KeyedObjects {
  readonly #start: () => Promise<NodeObjects>;
  #starting: Promise<NodeObjects> | undefined;
  #objects: NodeObjects | undefined;
  /** Calls that wait for the module. Later calls must not overtake them. */
  #early = 0;
  /** A caller may know only the name of a type, so every name is a method. */
  readonly #client: ProxyHandler<ObjectAddress> = {
    get: (address, name) => {
      if (typeof name !== 'string' || !isMethodName(name)) return Reflect.get(address, name);
      return (input: unknown, options?: ObjectCallOptions) =>
        this.#objects?.call(address, name, input, options) ?? this.#callEarly(address, name, input, options);
    },
  };

  constructor(start: () => Promise<NodeObjects>) {
    this.#start = start;
  }

  define<Type>(type: NamedType | string, definition?: unknown): Promise<Type>;
  async define(given: NamedType | string, definition?: unknown): Promise<ObjectType> {
    const parts = typeof given === 'string' ? [given, definition] : [nameOf(given), readField(given, 'definition')];
    // `defineObject` checks what it gets.
    const type: ObjectType = Reflect.apply(defineObject, undefined, parts);
    (await this.#load()).define(type);
    return type;
  }

  get<Type extends NamedType>(type: Type | string, key: string): ObjectClient<Type>;
  get(type: NamedType | string, key: string): object {
    return new Proxy(toAddress(type, key), this.#client);
  }

  async explain(type: NamedType | string, key: string): Promise<KeyPlacement> {
    return (await this.#load()).explain(toAddress(type, key));
  }

  #load(): Promise<NodeObjects> {
    return (this.#starting ??= this.#start());
  }

  async #callEarly(...call: Parameters<NodeObjects['call']>): Promise<unknown> {
    this.#early += 1;
    const objects = await this.#load();
    this.#early -= 1;
    if (this.#early === 0) this.#objects = objects;
    return objects.call(...call);
  }
}

function nameOf(type: unknown): string {
  const name = typeof type === 'string' ? type : readField(type, 'name');
  if (typeof name === 'string') return name;
  throw new ClusterError('invalid-options', `give an object type or its name, not ${describeGiven(type)}`);
}

function toAddress(type: unknown, key: unknown): ObjectAddress {
  if (typeof key === 'string') return { type: nameOf(type), key };
  throw new ClusterError('invalid-value', `the key of an object is a text, not ${describeGiven(key)}`);
}
