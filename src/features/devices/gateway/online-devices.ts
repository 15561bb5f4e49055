import { hashText } from '../../../base/hash.js';
import { SplitMap } from '../../../base/collections/split-map.js';
import type { SenderPace, TopicMemo } from '../../../state/sinks/api.js';
import { reportTopic } from '../api/device-topic.js';
import type {
  ClientEnd,
  DeviceClient,
  DeviceMessage,
  DeviceOrigin,
  DeviceRef,
  DeviceSession,
  SessionEvent,
  Sessions,
} from '../api/device.js';
import type { AttachedDevice, PortCommand, PortReply } from '../api.js';
import type { Products } from '../api/node-products.js';
import { refToName } from '../directory/device-name.js';
import type { GatewayHost, Relay } from '../directory/gateway-host.js';
import type { GatewayCounters } from './gateway-counters.js';
import type { ClientCharges } from './client-charges.js';

/** What the online devices of a gateway need. */
export interface OnlineDevicesDeps {
  readonly host: GatewayHost;
  readonly charges: ClientCharges;
  readonly sessions: Sessions;
  readonly counters: GatewayCounters;
  readonly command: (session: DeviceSession, command: PortCommand) => Promise<unknown>;
  readonly answer: (session: DeviceSession, reply: PortReply) => void;
  readonly products: Products | undefined;
  readonly pace: SenderPace | undefined;
  /** The clients are those of a broker, whose topics may only look like those of devices. */
  readonly isShared: boolean;
  /** Gets the first report of each session, so that later ones cost nothing. */
  readonly onFirstReport: (report: DeviceMessage & { readonly kind: 'report' }) => void;
  /** A device has gone: its commands cannot be answered any more. */
  readonly onGone: (session: DeviceSession) => void;
}

/** What is the same for all reports of a device. The memo is that of `reportTopic`. */
export interface ReportingDevice extends TopicMemo {
  readonly reportTopic: string;
  readonly orderKey: string;
  readonly attached: Pick<AttachedDevice, 'nextOrder' | 'keep' | 'offer' | 'backUp'>;
}

/** What a gateway keeps for each device that is online. */
export interface OnlineDevice extends ReportingDevice {
  readonly via: DeviceRef | undefined;
  readonly attached: AttachedDevice;
  /** Gives a reply to the gateway that has sent the commands. */
  readonly answer: (reply: PortReply) => void;
  hasReported: boolean;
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

  start(relay: Relay): void {
    const { host, sessions } = this.#deps;
    this.#releases.push(
      host.open(relay),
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
    // A broker says this itself, and adds its client here only with the first message.
    if (!this.#deps.isShared) this.#deps.pace?.hurry(client.clientId);
  }

  /** A client has logged in as a device. It is disconnected when that device is kicked, whatever else it carries. */
  onLogin(client: DeviceClient, device: DeviceRef): void {
    this.#logins.set(client, orderKeyOf(device));
  }

  /** A client has gone, and its devices with it. */
  remove(client: DeviceClient, end: ClientEnd | 'kicked'): void {
    this.#deps.pace?.hurry(client.clientId);
    for (const session of this.#deps.sessions.of(client)) this.#close(session, end);
    this.#clients.delete(client);
    this.#deps.charges.leave(client);
  }

  /** The login of a client has ended. */
  revoke(client: DeviceClient): void {
    for (const session of this.#deps.sessions.of(client)) this.#close(session, 'kicked');
    client.close('not-authorized');
  }

  /** Gives a device to a client. Returns `undefined` if there is no capacity, or the client has gone. For `givesWay` and `topic` see `DevicePort`. */
  open(origin: DeviceOrigin, client: DeviceClient, givesWay = false, topic?: string): DeviceSession | undefined {
    const { sessions, charges } = this.#deps;
    // A device that comes back before its old connection has ended needs no more capacity.
    const hasCapacity = sessions.find(origin.device) !== undefined || charges.hasCapacityForDevice(client);
    const session = hasCapacity && this.#clients.has(client) ? sessions.open(origin.device, client) : undefined;
    if (session === undefined || this.#states.has(session)) return session;
    this.#deps.counters.online += 1;
    charges.countDevice(session, 1);
    this.#attach(session, origin, givesWay, topic);
    return session;
  }

  /** A device has sent something. */
  heard(session: DeviceSession, origin: DeviceOrigin | DeviceMessage): void {
    const state = this.find(session);
    const { via } = origin;
    if (state === undefined) return;
    if (!state.hasReported && 'properties' in origin) {
      state.hasReported = true;
      this.#deps.onFirstReport(origin);
    }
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

  /** What is needed to publish for a device that a client at another node has. Its record gets the values from here too. */
  describeGuest(device: DeviceRef): ReportingDevice {
    const name = refToName(device);
    const { held } = this.#deps.host;
    const { outbox } = held;
    const attached: ReportingDevice['attached'] = {
      // Both clients report side by side, so neither connection is the later one.
      nextOrder: (ownMs) => held.nextOrder(undefined, ownMs),
      keep: (report) => outbox.keep(name, report),
      offer: (report) => outbox.offer(name, report),
      backUp: (lingers) => outbox.backups?.cover(name, lingers),
    };
    return {
      reportTopic: reportTopic(device),
      orderKey: orderKeyOf(device),
      attached,
      memoRevision: -1,
      onlySinks: undefined,
    };
  }

  /** Whether the name has a product, or has reported in its present session. */
  isDevice(device: DeviceRef): boolean {
    const { products, sessions } = this.#deps;
    const session = sessions.find(device);
    return products?.find(device.product) !== undefined || (session && this.find(session))?.hasReported === true;
  }

  #onSession(event: SessionEvent): void {
    if (event.kind !== 'replaced') return;
    this.#deps.charges.countDevice(event.previous, -1);
    const state = this.#states.get(event.previous);
    if (!this.#states.delete(event.previous)) return;
    this.#deps.onGone(event.previous);
    this.#displace(event.previous, state?.hasReported === true);
  }

  #attach(session: DeviceSession, { via, onlineForMs }: DeviceOrigin, givesWay = false, topic?: string): void {
    const { device, client } = session;
    const answer = (reply: PortReply): void => this.#deps.answer(session, reply);
    const attached = this.#deps.host.attach(device, {
      clientId: client.clientId,
      remote: client.remote,
      via,
      onlineForMs: onlineForMs ?? client.onlineForMs,
      givesWay,
      topic: mayBeServer(client) ? topic : undefined,
      command: (command) => this.#deps.command(session, command),
      answer,
      drop: (reason) => {
        const hasReported = this.#states.get(session)?.hasReported === true;
        this.#close(session, reason);
        const isLogin = (this.#logins.get(client) ?? client.user) === orderKeyOf(device);
        if (reason === 'kicked' && isLogin) client.close('not-authorized');
        else if (reason === 'kicked') this.#disconnect(client, 'not-authorized');
        else if (reason === 'moved') this.#displace(session, hasReported);
      },
    });
    // A subscriber of `online` may have ended the session already.
    if (this.#deps.sessions.find(device) !== session) return attached.close('lost');
    const state = {
      attached,
      answer,
      via,
      reportTopic: reportTopic(device),
      orderKey: orderKeyOf(device),
      hasReported: false,
      memoRevision: -1,
      onlySinks: undefined,
    };
    this.#states.set(session, state);
    allStates[session.epoch % allStates.length]?.set(session, state);
  }

  #close(session: DeviceSession, reason: string): void {
    const { sessions, counters, onGone } = this.#deps;
    const state = this.#states.get(session);
    if (!sessions.close(session)) return;
    this.#deps.charges.countDevice(session, -1);
    this.#states.delete(session);
    onGone(session);
    counters[reason === 'moved' ? 'moved' : 'offline'] += 1;
    state?.attached.close(reason);
  }

  /** Another client has the device now. A client of a broker may be a plain subscriber, so it stays unless the name is known to be a device. */
  #displace({ client, device }: DeviceSession, hasReported: boolean): void {
    const { isShared, host } = this.#deps;
    if (!isShared) return void this.#disconnect(client, 'taken-over');
    if (client.takesCommands === false) return;
    const disconnect = (isDevice: boolean): void => {
      const why = `another client has taken device ${orderKeyOf(device)} over`;
      if (!isDevice || !this.#disconnect(client, 'taken-over', why)) return;
      host.log(device, 'disconnected', `${client.clientId}: ${why}`);
    };
    if (hasReported || this.isDevice(device)) disconnect(true);
    else void host.isKnown(device).then(disconnect);
  }

  /** Disconnects a client that has lost its last device. Returns false for a client with more devices, which stays. */
  #disconnect(client: DeviceClient, reason: 'taken-over' | 'not-authorized', why?: string): boolean {
    // A pool stays open in any case. It only checks its credentials again.
    if (client.isPooled !== true) {
      if (!this.#clients.has(client) || this.#deps.sessions.of(client).length > 0) return false;
      if (reason === 'taken-over') this.#deps.counters.takenOver += 1;
    }
    client.close(reason, why);
    return true;
  }
}

/** A device without a connection fetches its commands itself. */
function mayBeServer({ onlineForMs, hasOtherTopics }: DeviceClient): boolean {
  return onlineForMs === undefined || hasOtherTopics === true;
}

/** The key that keeps the messages of one device in order. */
export function orderKeyOf({ product, id }: DeviceRef): string {
  return `${product}/${id}`;
}
