import type { PortCommand } from '../api.ts';
import type { DeviceClient, DeviceProtocol, DeviceRef } from '../api/device.ts';
import type { LastRoute } from '../directory/holders.ts';
import type { SessionInbox } from '../session/session-inbox.ts';
import { orderKeyOf } from '../session/online-devices.ts';
import type { Session } from '../session/session-client.ts';

/** The inbox of a server's client, which knows its permissions and the product for which it last sent a message. */
type Server = Pick<SessionInbox, 'allows' | 'takeovers'>;

/** A temporary session that is not in the session table. `users` counts its pending commands. */
interface BorrowedSession {
  readonly session: Session;
  users: number;
}

/**
 * Finds a route for commands to a device that is online but has no session, which means that no client is bound to it.
 * The gateway uses it for devices behind a server, here a client that accepts commands for many devices, such as a
 * LoRaWAN network server. Such a device stays online for `onlineForMs` after each message, so it outlives the
 * connection of its server, and may send nothing for hours. Until it does, each command borrows a temporary session on
 * a matching server.
 */
export class DeviceServers {
  readonly #protocol: Pick<DeviceProtocol, 'encode'>;
  readonly #servers = new Map<DeviceClient, Server>();
  readonly #borrowed = new Map<string, BorrowedSession>();

  constructor(protocol: Pick<DeviceProtocol, 'encode'>) {
    this.#protocol = protocol;
  }

  add(client: DeviceClient, server: Server): void {
    this.#servers.set(client, server);
  }

  remove(client: DeviceClient): void {
    this.#servers.delete(client);
  }

  /** Returns the temporary session of a device, so that a reply can be matched with its pending command. */
  findBorrowed(device: DeviceRef): Session | undefined {
    return this.#borrowed.get(orderKeyOf(device))?.session;
  }

  /**
   * Calls `run` with a temporary session on a client that serves the device. `route` has the topic and client id by
   * which the device's last messages arrived. Returns `undefined` if there is no such client.
   */
  borrow(
    device: DeviceRef,
    route: LastRoute,
    command: PortCommand & { readonly via: DeviceRef | undefined },
    run: (session: Session) => Promise<unknown>,
  ): Promise<unknown> | undefined {
    const client = this.#findServer(device, route, command);
    if (client === undefined) return undefined;
    const key = orderKeyOf(device);
    const existing = this.#borrowed.get(key);
    const borrowed =
      existing?.session.client === client ? existing : { session: { device, client, epoch: 0 }, users: 0 };
    this.#borrowed.set(key, borrowed);
    borrowed.users += 1;
    return run(borrowed.session).finally(() => {
      borrowed.users -= 1;
      if (borrowed.users === 0 && this.#borrowed.get(key) === borrowed) this.#borrowed.delete(key);
    });
  }

  /**
   * Finds the client that serves the device. A subscription to the device's commands is not enough, because monitoring
   * tools subscribe to them too. The client must also meet one of these conditions:
   * - It has the client id by which the device's last message arrived.
   * - It has sent a message for the same product.
   * - It is a worker: it has a shared subscription to the commands, but none to the topic on which the device
   *   publishes.
   */
  #findServer(
    device: DeviceRef,
    { clientId, topic }: LastRoute,
    { name, input, via }: PortCommand & { readonly via: DeviceRef | undefined },
  ): DeviceClient | undefined {
    // Encode a dummy command only to learn its topic.
    const probe = { id: 'probe', name, input, via, knownTopic: topic };
    const message = this.#servers.size === 0 ? undefined : this.#protocol.encode(device, probe);
    if (message === undefined || 'fault' in message) return undefined;
    let found: DeviceClient | undefined;
    for (const [client, server] of this.#servers) {
      const subscription = client.findSubscription?.(message.topic);
      if (subscription === 'none' || !server.allows({ device, via })) continue;
      if (client.clientId === clientId) return client;
      const isWorker = subscription === 'shared' && client.findSubscription?.(topic) === 'none';
      // `subscription` is undefined for the client of an external broker. Such a client does not qualify by product,
      // because the device may be connected to a different broker.
      if (isWorker || (subscription !== undefined && server.takeovers.product === device.product)) found = client;
    }
    return found;
  }
}
