import { isMethodName } from './define-object.js';
import type { NodeObjects, ObjectAddress } from './node-objects.js';
import type { ObjectCallOptions } from './api.js';

/**
 * What `node.objects.get` returns. A caller may know only the name of a type, so every name is a method. A proxy behind the prototype sees the
 * first use of a name and adds a getter for it. Later calls do not pay for the proxy.
 */
export class UntypedClient {
  static #getters = 0;
  readonly #call: NodeObjects['call'];
  readonly #address: ObjectAddress;

  static {
    const get = (base: object, name: string | symbol, client: object): unknown => {
      if (typeof name !== 'string' || !isMethodName(name) || !(#call in client)) return Reflect.get(base, name, client);
      if ((this.#getters += 1) <= gettersMax) {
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

/** Names of methods may come from outside. */
const gettersMax = 1000;
