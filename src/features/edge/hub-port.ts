import type { ServiceClient } from '../../cluster/rpc/service-types.ts';
import { ClusterError } from '../../base/errors.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { EdgeMethods } from './edge-contract.ts';

/**
 * Gives access to the current connection of an edge to its hub. Connections come and go, so long-lived users, such as
 * the file client and the followers of hub streams, keep this object and get the RPC client from it for each call.
 */
export class HubPort {
  readonly #listeners = new Listeners<undefined>();
  #client: ServiceClient<EdgeMethods> | undefined;

  /** Throws `unavailable` while there is no connection. */
  get client(): ServiceClient<EdgeMethods> {
    if (this.#client !== undefined) return this.#client;
    throw new ClusterError('unavailable', 'this cluster is not connected with a hub now');
  }

  open(client: ServiceClient<EdgeMethods>): void {
    this.#client = client;
    this.#listeners.tell(undefined);
  }

  /** Called when the connection of this client is lost. */
  close(client: ServiceClient<EdgeMethods>): void {
    if (this.#client === client) this.#client = undefined;
  }

  /** Calls `listener` whenever a connection is established. */
  listen(listener: () => void): Unlisten {
    return this.#listeners.add(listener);
  }
}
