import { Principal } from '../../../cluster/access/principal.ts';
import { neverRevoked, type Revocations } from '../../../cluster/access/revocations.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { DeviceRef } from '../api/device.ts';
import { findName, nameToRef } from '../directory/device-name.ts';
import { orderKeyOf } from './online-devices.ts';
import type { SessionClient } from './session-client.ts';

/**
 * Keeps the principal of one client of a gateway, which is its identity and the devices for which it may send messages.
 * The principal comes from the connection's user, and changes if the client logs in through its protocol. The class
 * also closes the connection when that login is revoked, because the device was removed, disabled or given a new
 * secret.
 */
export class ClientPermissions {
  readonly #client: SessionClient;
  readonly #revocations: Revocations;
  readonly #onRevoked: () => void;
  #principal: Principal;
  #unlisten: Unlisten | undefined;
  #hasEnded = false;

  /** @param onRevoked - Closes the connection. */
  constructor(client: SessionClient, revocations: Revocations, onRevoked: () => void) {
    this.#client = client;
    this.#revocations = revocations;
    this.#onRevoked = onRevoked;
    this.#principal = this.#createPrincipal(client.user ?? '', revocations.count, client.pass?.secretSinceMs);
  }

  get principal(): Principal {
    return this.#principal;
  }

  /**
   * Called when the client has logged in through its protocol. `since` is the revocation count from before the login
   * check, and `secretSinceMs` is when the secret of this login was issued.
   */
  onLogin(device: DeviceRef, since: number, secretSinceMs: number | undefined): void {
    this.#principal = this.#createPrincipal(orderKeyOf(device), since, secretSinceMs);
  }

  end(): void {
    this.#hasEnded = true;
    this.#unlisten?.();
  }

  /** Creates the principal for a login, and listens for its revocations after the count `since`. */
  #createPrincipal(name: string, since: number, secretSinceMs: number | undefined): Principal {
    const client = this.#client;
    // Only the login of a device, named `product/id`, can be revoked.
    const revoked = name.includes('/') ? this.#revocations.signalOf(name, since, secretSinceMs) : neverRevoked;
    this.#unlisten?.();
    this.#unlisten = this.#hasEnded ? undefined : revoked.listen(() => this.#revoke(name));
    // `speak` is the permission to send messages for a device.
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
    // A pooled client, which stands for unrelated devices, stays open, and checks its credentials again with the next
    // request.
    const { isPooled, pass } = this.#client;
    if (isPooled === true) this.#principal = this.#createPrincipal(name, this.#revocations.count, pass?.secretSinceMs);
  }
}

/** Returns the device that the user name of a client refers to. */
export function findUserDevice({ user }: SessionClient): DeviceRef | undefined {
  const name = findName(user);
  return name === undefined ? undefined : nameToRef(name);
}
