import { Principal } from '../../../cluster/access/principal.js';
import { neverRevoked, type Revocations } from '../../../cluster/access/revocations.js';
import type { Unlisten } from '../../../base/listeners.js';
import type { DeviceClient, DeviceRef } from '../api/device.js';
import { findName, nameToRef } from '../directory/device-name.js';
import { orderKeyOf } from './online-devices.js';

/** The principal of a gateway's client, from its connection and its login to their end. */
export class ClientRights {
  readonly #client: DeviceClient;
  readonly #revocations: Revocations;
  readonly #onRevoked: () => void;
  #principal: Principal;
  #unlisten: Unlisten | undefined;
  #hasEnded = false;

  /** `onRevoked` ends the connection. */
  constructor(client: DeviceClient, revocations: Revocations, onRevoked: () => void) {
    this.#client = client;
    this.#revocations = revocations;
    this.#onRevoked = onRevoked;
    this.#principal = this.#follow(client.user ?? '', revocations.count);
  }

  get principal(): Principal {
    return this.#principal;
  }

  /** The client has logged in by its protocol. `since` is the count of the revocations before the check. */
  onLogin(device: DeviceRef, since: number): void {
    this.#principal = this.#follow(orderKeyOf(device), since);
  }

  end(): void {
    this.#hasEnded = true;
    this.#unlisten?.();
  }

  #follow(name: string, since: number): Principal {
    const client = this.#client;
    // A login by the protocol has another secret than the connection.
    const secretSinceMs = name === client.user ? client.pass?.secretSinceMs : undefined;
    const revoked = name.includes('/') ? this.#revocations.signalOf(name, since, secretSinceMs) : neverRevoked;
    this.#unlisten?.();
    this.#unlisten = this.#hasEnded ? undefined : revoked.listen(() => this.#revoke(name));
    const grants = { speak: (device: DeviceRef) => client.allows(device) };
    const { tenant } = client;
    return new Principal({
      name,
      revoked,
      grants,
      ...(tenant !== undefined && { scope: { tenant: { name: tenant } } }),
    });
  }

  #revoke(name: string): void {
    this.#onRevoked();
    // A pool stays, and checks its credentials again with the next request.
    if (this.#client.isPooled === true) this.#principal = this.#follow(name, this.#revocations.count);
  }
}

/** The device that the user name of a client stands for. */
export function findUserDevice({ user }: DeviceClient): DeviceRef | undefined {
  const name = findName(user);
  return name === undefined ? undefined : nameToRef(name);
}
