import { isMethodName } from './define-object.ts';
import type { NodeObjects, ObjectAddress } from './node-objects.ts';
import type { ObjectCallOptions } from './api.ts';

/**
 * The client that `node.objects.get` returns. A caller may know only the name of a type, so every property is treated
 * as a method. A proxy at the end of the prototype chain intercepts the first use of a name, and defines a getter for
 * it. Later calls bypass the proxy.
 */
export class UntypedClient {
  static #getterCount = 0;
  readonly #call: NodeObjects['call'];
  readonly #address: ObjectAddress;

  static {
    const get = (base: object, name: string | symbol, client: object): unknown => {
      if (typeof name !== 'string' || !isMethodName(name) || !(#call in client)) return Reflect.get(base, name, client);
      if ((this.#getterCount += 1) <= gettersMax) {
        Object.defineProperty(this.prototype, name, {
          get(this: UntypedClient) {
            return this.#method(name);
          },
        });
      }
      return client.#method(name);
    };
    Object.setPrototypeOf(this.prototype, new Proxy({}, { get }));
  }

  constructor(call: NodeObjects['call'], address: ObjectAddress) {
    this.#call = call;
    this.#address = address;
  }

  #method(name: string): (input: unknown, options?: ObjectCallOptions) => Promise<unknown> {
    return (input, options) => this.#call(this.#address, name, input, options);
  }
}

/** Maximum number of getters on the prototype. Method names may come from untrusted input. */
const gettersMax = 1000;
