import { hashText } from '../../../base/hash.ts';
import { SmallMap } from '../../../base/collections/small-map.ts';
import { SplitMap } from '../../../base/collections/split-map.ts';
import { Listeners, type Unlisten } from '../../../base/listeners.ts';
import type { DeviceRef } from '../api/device.ts';
import type { Session, SessionClient, SessionEvent } from './session-client.ts';

export interface SessionTableOptions {
  /**
   * Maximum number of devices connected to this node. Further ones are refused.
   * @defaultValue 100000
   */
  readonly sessionsMax?: number;
  /**
   * Maximum number of devices on one client, so that one connection cannot fill the table.
   * @defaultValue 1024
   */
  readonly perClientMax?: number;
}

/**
 * In-memory table of the devices that are connected to this node. A session binds a device to the one client (usually a
 * connection) through which it gets its commands, and a client can have many. Opening a session for a device replaces
 * its previous one. Gateways look sessions up by device, and by client for cleanup on disconnect.
 */
export class SessionTable {
  readonly #sessionsMax: number;
  readonly #perClientMax: number;
  readonly #byDevice = new SplitMap<string, Session>(hashText);
  readonly #byClient = new SplitMap<SessionClient, SmallMap<Session, true>>(({ clientId }) => hashText(clientId));
  readonly #listeners = new Listeners<SessionEvent>();
  /** The `epoch` of the newest session. It is a sequence number that each new session increments. */
  #lastEpoch = 0;
  /**
   * Caches the last result of `find`. Handling one message looks up its device several times, and each lookup would
   * allocate a key string.
   */
  #lastFound: Session | undefined;

  constructor(options: SessionTableOptions = {}) {
    this.#sessionsMax = options.sessionsMax ?? 100_000;
    this.#perClientMax = options.perClientMax ?? 1024;
  }

  get size(): number {
    return this.#byDevice.size;
  }

  /** Returns the existing session if the same client has it, and `undefined` if the client or the table is full. */
  open(device: DeviceRef, client: SessionClient): Session | undefined {
    const key = deviceKey(device);
    const previous = this.#byDevice.get(key);
    if (previous?.client === client) return previous;
    const clientSessions = this.#byClient.get(client);
    if (clientSessions !== undefined && clientSessions.size >= (client.devicesMax ?? this.#perClientMax)) {
      return undefined;
    }
    if (previous === undefined && this.#byDevice.size >= this.#sessionsMax) return undefined;
    this.#lastEpoch += 1;
    const session: Session = { device, client, epoch: this.#lastEpoch };
    if (previous !== undefined) this.#detach(previous);
    this.#byDevice.set(key, session);
    if (clientSessions === undefined) {
      this.#byClient.set(client, new SmallMap<Session, true>().set(session, true));
    } else clientSessions.set(session, true);
    this.#listeners.tell(
      previous === undefined ? { kind: 'opened', session } : { kind: 'replaced', session, previous },
    );
    return session;
  }

  /** Whether `open` has capacity for a device that has no session. */
  hasRoom(client: SessionClient): boolean {
    const sessionCount = this.#byClient.get(client)?.size ?? 0;
    return sessionCount < (client.devicesMax ?? this.#perClientMax) && this.#byDevice.size < this.#sessionsMax;
  }

  find(device: DeviceRef): Session | undefined {
    const last = this.#lastFound;
    if (last?.device.id === device.id && last.device.product === device.product) return last;
    this.#lastFound = this.#byDevice.get(deviceKey(device));
    return this.#lastFound;
  }

  /** Returns false if the session has already ended, or a newer one has replaced it. */
  close(session: Session): boolean {
    const key = deviceKey(session.device);
    if (this.#byDevice.get(key) !== session) return false;
    this.#byDevice.delete(key);
    this.#detach(session);
    this.#listeners.tell({ kind: 'closed', session });
    return true;
  }

  of(client: SessionClient): readonly Session[] {
    return [...(this.#byClient.get(client)?.keys() ?? [])];
  }

  all(): readonly Session[] {
    return [...this.#byDevice.values()];
  }

  /** Calls `listener` for each later change, in order, before `open` or `close` returns. */
  listen(listener: (event: SessionEvent) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  #detach(session: Session): void {
    this.#lastFound = undefined;
    const clientSessions = this.#byClient.get(session.client);
    clientSessions?.delete(session);
    if (clientSessions?.size === 0) this.#byClient.delete(session.client);
  }
}

/** Product and id as one key. The length prefix keeps `ab` + `c` and `a` + `bc` apart. */
function deviceKey(device: DeviceRef): string {
  return `${device.product.length}:${device.product}${device.id}`;
}
