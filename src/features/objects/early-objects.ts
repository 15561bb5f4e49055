import { cloneData } from '../../base/data.ts';
import { toEncodable } from '../../io/codec/data-codec.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { describeGiven } from '../../base/option-checks.ts';
import { defineObject } from './define-object.ts';
import type { NodeObjects, ObjectAddress } from './node-objects.ts';
import type { KeyedObjects, NamedType, ObjectClient, ObjectType } from './api.ts';
import type { KeyPlacement } from '../../state/placement/api.ts';
import { UntypedClient } from './object-client.ts';
import { wrapInstance } from '../../io/codec/class-envelope.ts';

/**
 * Implements `node.objects`. It starts the feature on first use, and preserves the order of the calls that wait for the
 * start.
 */
export class EarlyObjects implements KeyedObjects {
  readonly #start: () => Promise<NodeObjects>;
  #starting: Promise<NodeObjects> | undefined;
  /** The started feature. Set only once no call is waiting, so that later calls cannot overtake one. */
  #objects: NodeObjects | undefined;
  /** Number of calls that wait for the feature to start. */
  #waitingCalls = 0;
  readonly #call: NodeObjects['call'] = (address, name, input, options) =>
    this.#objects?.call(address, name, input, options) ?? this.#callEarly(address, name, input, options);

  constructor(start: () => Promise<NodeObjects>) {
    this.#start = start;
  }

  define<Type>(type: NamedType | string, definition?: unknown): Promise<Type>;
  async define(typeOrName: NamedType | string, definition?: unknown): Promise<ObjectType> {
    const parts =
      typeof typeOrName === 'string'
        ? [typeOrName, definition]
        : [nameOf(typeOrName), readField(typeOrName, 'definition')];
    // `defineObject` validates its arguments at run time.
    const type: ObjectType = Reflect.apply(defineObject, undefined, parts);
    const objects = await this.#load();
    if (this.#waitingCalls === 0) this.#objects = objects;
    await objects.define(type);
    return type;
  }

  get<Type extends NamedType>(type: Type | string, key: string): ObjectClient<Type>;
  get(type: NamedType | string, key: string): object {
    return new UntypedClient(this.#call, toAddress(type, key));
  }

  async explain(type: NamedType | string, key: string): Promise<KeyPlacement> {
    return (await this.#load()).explain(toAddress(type, key));
  }

  #load(): Promise<NodeObjects> {
    return (this.#starting ??= this.#start());
  }

  async #callEarly(...[address, name, input, options]: Parameters<NodeObjects['call']>): Promise<unknown> {
    // Clone the input, because the caller may change it before the feature has loaded and encodes it.
    const clonedInput = cloneData(toEncodable(input, wrapInstance));
    this.#waitingCalls += 1;
    const objects = await this.#load();
    this.#waitingCalls -= 1;
    if (this.#waitingCalls === 0) this.#objects = objects;
    return objects.call(address, name, clonedInput, options);
  }
}

function nameOf(type: NamedType | string | undefined): string {
  const name = typeof type === 'string' ? type : type?.name;
  if (typeof name === 'string') return name;
  throw new ClusterError('invalid-options', `give an object type or its name, not ${describeGiven(type)}`);
}

function toAddress(type: NamedType | string, key: unknown): ObjectAddress {
  if (typeof key === 'string') return { type: nameOf(type), key };
  throw new ClusterError('invalid-value', `the key of an object is a string, not ${describeGiven(key)}`);
}
