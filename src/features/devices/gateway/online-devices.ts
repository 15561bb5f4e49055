import { hashText } from '../../../core/hash.js';
import { SplitMap } from '../../../core/collections/split-map.js';
import { reportTopic } from '../api/device-topic.js';
import type {
  ClientEnd,
  DeviceClient,
  DeviceOrigin,
  DeviceRef,
  DeviceSession,
  SessionEvent,
  Sessions,
} from '../api/device.js';
import type { AttachedDevice, PortCommand } from '../api.js';
import type { GatewayHost } from '../directory/gateway-host.js';
import type { GatewayCounters } from './gateway-counters.js';
import type { ClientShares } from './client-shares.js';

/** What the online devices of a gateway need. */
export interface OnlineDevicesDeps {
  readonly host: GatewayHost;
  readonly shares: ClientShares;
  readonly sessions: Sessions;
  readonly counters: GatewayCounters;
  readonly command: (session: DeviceSession, command: PortCommand) => Promise<unknown>;
  /** A device has gone: its commands cannot be answered any more. */
  readonly onGone: (session: DeviceSession) => void;
}

/** What a gateway keeps for each device that is online. */
export interface OnlineDevice {
  readonly reportTopic: string;
  readonly orderKey: string;
  readonly via: DeviceRef | undefined;
  readonly attached: AttachedDevice;
}

/** Shared by all gateways, because an MQTT client may report for a device that another gateway of the node carries. Many small maps grow without a pause. */
const allStates = Array.from({ length: 64 }, () => new WeakMap<DeviceSession, OnlineDevice>());

/** The devices that a gateway's clients carry. It keeps the session table and the node's device host in step. */
export class OnlineDevices {
  readonly #deps: OnlineDevicesDeps;
  readonly #clients = new SplitMap<DeviceClient, true>(({ clientId }) => hashText(clientId));
  readonly #states = new SplitMap<DeviceSession, OnlineDevice>(({ epoch }) => epoch);
  /** `product/id` of the device that a client has logged in as by its protocol. */
  readonly #logins = new WeakMap<DeviceClient, string>();
  readonly #releases: (() => void)[] = [];

  constructor(deps: OnlineDevicesDeps) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#states.size;
  }

  start(): void {
    const { host, sessions } = this.#deps;
    this.#releases.push(
      host.open(),
      sessions.listen((event) => this.#onSession(event)),
    );
  }

  /** Ends the sessions of clients that a component has left connected, because other gateways of the node may use the same table. */
  stop(): void {
    for (const client of this.#clients.keys()) this.remove(client, 'stopping');
    for (const release of this.#releases.splice(0)) release();
  }

  /** A client has connected. */
  add(client: DeviceClient): void {
    this.#clients.set(client, true);
  }

  /** A client has logged in as a device. It is disconnected when that device is kicked, whatever else it carries. */
  onLogin(client: DeviceClient, device: DeviceRef): void {
    this.#logins.set(client, orderKeyOf(device));
  }

  /** A client has gone, and its devices with it. */
  remove(client: DeviceClient, end: ClientEnd | 'kicked'): void {
    for (const session of this.#deps.sessions.of(client)) this.#close(session, end);
    this.#clients.delete(client);
    this.#deps.shares.leave(client);
  }

  /** The login of a client has ended. */
  revoke(client: DeviceClient): void {
    for (const session of this.#deps.sessions.of(client)) this.#close(session, 'kicked');
    client.close('not-authorized');
  }

  /** Gives a device to a client. Returns `undefined` if there is no room, or the client has gone. */
  open(origin: DeviceOrigin, client: DeviceClient): DeviceSession | undefined {
    const { sessions, shares } = this.#deps;
    // A device that comes back before its old connection has ended needs no more room.
    const hasRoom = sessions.find(origin.device) !== undefined || shares.hasRoomForDevice(client);
    const session = hasRoom && this.#clients.has(client) ? sessions.open(origin.device, client) : undefined;
    if (session === undefined || this.#states.has(session)) return session;
    this.#deps.counters.online += 1;
    shares.countDevice(session, 1);
    this.#attach(session, origin);
    return session;
  }

  /** A device has sent something. */
  heard(session: DeviceSession, origin: DeviceOrigin): void {
    const state = this.find(session);
    const { via } = origin;
    if (state === undefined) return;
    if (via === undefined || (via.id === state.via?.id && via.product === state.via.product)) state.attached.heard();
    else this.#attach(session, origin);
  }

  /** A device is offline by a message, while its client stays. */
  leave(session: DeviceSession): void {
    this.#close(session, 'reported');
  }

  /** What is kept for a device, whichever gateway of this node carries it. */
  find(session: DeviceSession): OnlineDevice | undefined {
    return this.#states.get(session) ?? allStates[session.epoch % allStates.length]?.get(session);
  }

  #onSession(event: SessionEvent): void {
    if (event.kind !== 'replaced') return;
    this.#deps.shares.countDevice(event.previous, -1);
    if (!this.#states.delete(event.previous)) return;
    this.#deps.onGone(event.previous);
    this.#disconnect(event.previous.client, 'taken-over');
  }

  #attach(session: DeviceSession, { via, onlineForMs }: DeviceOrigin): void {
    const { device, client } = session;
    const attached = this.#deps.host.attach(device, {
      clientId: client.clientId,
      remote: client.remote,
      via,
      onlineForMs: onlineForMs ?? client.onlineForMs,
      command: (command) => this.#deps.command(session, command),
      drop: (reason) => {
        this.#close(session, reason);
        const isLogin = (this.#logins.get(client) ?? client.user) === orderKeyOf(device);
        if (reason === 'kicked' && isLogin) client.close('not-authorized');
        else if (reason === 'moved' || reason === 'kicked') {
          this.#disconnect(client, reason === 'moved' ? 'taken-over' : 'not-authorized');
        }
      },
    });
    // A subscriber of `online` may have ended the session already.
    if (this.#deps.sessions.find(device) !== session) return attached.close('lost');
    const state = { attached, via, reportTopic: reportTopic(device), orderKey: orderKeyOf(device) };
    this.#states.set(session, state);
    allStates[session.epoch % allStates.length]?.set(session, state);
  }

  #close(session: DeviceSession, reason: string): void {
    const { sessions, counters, onGone } = this.#deps;
    const state = this.#states.get(session);
    if (!sessions.close(session)) return;
    this.#deps.shares.countDevice(session, -1);
    this.#states.delete(session);
    onGone(session);
    counters[reason === 'moved' ? 'moved' : 'offline'] += 1;
    state?.attached.close(reason);
  }

  /** Disconnects a client that has lost its last device. A client with more devices stays. */
  #disconnect(client: DeviceClient, reason: 'taken-over' | 'not-authorized'): void {
    // A pool stays open. It only checks its credentials again.
    if (client.isPooled === true) return client.close(reason);
    if (!this.#clients.has(client) || this.#deps.sessions.of(client).length > 0) return;
    if (reason === 'taken-over') this.#deps.counters.takenOver += 1;
    client.close(reason);
  }
}

/** The key that keeps the messages of one device in order. */
export function orderKeyOf({ product, id }: DeviceRef): string {
  return `${product}/${id}`;
}
