/**
 * The online state of devices at one gateway. A client is one sender on a transport, usually a connection. It carries a
 * device if it has the device's session, the binding that routes commands to it. One client can carry many devices,
 * such as the children behind a parent device (`via`). A device is kicked when the cluster disconnects it on purpose,
 * for example because its login was revoked.
 */
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { hashText } from '../../../base/hash.ts';
import { SplitMap } from '../../../base/collections/split-map.ts';
import type { SenderPace, TopicMemo } from '../../../state/sinks/api.ts';
import { reportTopic } from '../api/device-topic.ts';
import type { DisconnectReason, DeviceMessage, DeviceOrigin, DeviceRef, NetworkComponent } from '../api/device.ts';
import type { AttachedDevice, PortCommand, PortReply } from '../api.ts';
import type { Products } from '../api/node-products.ts';
import { refToName } from '../directory/device-name.ts';
import type { GatewayHost, Relay } from '../directory/gateway-host.ts';
import type { GatewayCounters } from './gateway-counters.ts';
import type { ClientCharges } from './client-charges.ts';
import type { Session, SessionClient, SessionEvent } from './session-client.ts';
import type { SessionTable } from './session-table.ts';

export interface OnlineDevicesDeps {
  /** This node's side of the device directory. It announces online devices to the cluster, and stores their values. */
  readonly host: GatewayHost;
  /** Counts clients and devices against the quotas of their logins. */
  readonly charges: ClientCharges;
  readonly sessions: SessionTable;
  readonly counters: GatewayCounters;
  /** Sends a command to the device of a session, and resolves with its output. */
  readonly command: (session: Session, command: PortCommand) => Promise<unknown>;
  /** Matches a reply of a device to its pending command. */
  readonly onReply: (session: Session, reply: PortReply) => void;
  readonly products: Products | undefined;
  /** Delays reports briefly to batch them. `hurry` flushes those of one client. */
  readonly pace: Pick<SenderPace, 'hurry'>;
  /** The clients belong to a broker, so a topic may match the device format without coming from a device. */
  readonly isBroker: boolean;
  /** Called only with the first report of each session, so that later reports have no overhead. */
  readonly onFirstReport: (report: DeviceMessage & { readonly kind: 'report' }) => void;
  /** Called when a session has ended. Its pending commands will get no reply. */
  readonly onGone: (session: Session) => void;
}

/**
 * Per-device state that is needed to publish its reports. The `TopicMemo` fields cache the subscribers of
 * `reportTopic`. A `memoRevision` of -1 means that nothing is cached yet.
 */
export interface ReportingDevice extends TopicMemo {
  readonly reportTopic: string;
  /** `product/id`, the key by which the bus keeps the device's events in order. */
  readonly orderKey: string;
  /** The device's handle at the host. It orders the device's reports, and stores their values as its latest values. */
  readonly attached: Pick<AttachedDevice, 'nextOrder' | 'keep' | 'storeTentatively' | 'backUp'>;
}

/** The state that a gateway holds for each online device. */
export interface OnlineDevice extends ReportingDevice {
  readonly via: DeviceRef | undefined;
  readonly attached: AttachedDevice;
  /** Passes a reply to the gateway that sent the command. */
  readonly forwardReply: (reply: PortReply) => void;
  hasReported: boolean;
}

/** What orders the reports of a client with a backlog, if they are handled after its connection has ended. */
interface BacklogOrder {
  /** The directory's version when the client connected, or the connection number of a client that it has waited for. */
  startVersion: number;
  hasHadSession: boolean;
  /** The states of the devices that other clients have taken over from it, by `product/id`. */
  lostDevices?: BoundedMap<string, ReportingDevice>;
}

/** The default limit of devices on one client. Reports of a forgotten device are ordered by the client's end. */
const lostDevicesMax = 1024;

/**
 * The states of the online devices of all gateways, because an MQTT client may report for a device that another gateway
 * of the node carries. The map is sharded by the session's `epoch`, a sequence number, because resizing one large map
 * would block the event loop.
 */
const allStates = Array.from({ length: 64 }, () => new WeakMap<Session, OnlineDevice>());

/**
 * Tracks the devices that the clients of one gateway carry. The gateway and its inboxes call it when clients connect,
 * send and disconnect. It keeps two structures consistent: the `SessionTable`, which maps a device to its
 * client and may be shared with other gateways, and the node's device host, which announces the device to the cluster.
 *
 * A device is online from `open` until its session ends. That happens when its client disconnects (`remove`), when the
 * device reports that it is offline (`leave`), when the host drops it (for example because it was kicked or has moved
 * to another node), or when another client on this node takes it over.
 *
 * A client that loses its last device through a takeover or a kick is disconnected. A client that has logged in as a
 * kicked device is always disconnected.
 */
export class OnlineDevices {
  readonly #deps: OnlineDevicesDeps;
  readonly #clients = new SplitMap<SessionClient, true>(({ clientId }) => hashText(clientId));
  readonly #states = new SplitMap<Session, OnlineDevice>(({ epoch }) => epoch);
  /** The device (`product/id`) that each client has logged in as through its protocol. */
  readonly #logins = new WeakMap<SessionClient, string>();
  /** For each client that has disconnected while messages of it were queued, the directory's version at that time. */
  readonly #endVersions = new WeakMap<SessionClient, number>();
  readonly #backlogOrders = new WeakMap<SessionClient, BacklogOrder>();
  /** Cleanup functions for the registrations that `start` has made. */
  readonly #cleanups: (() => void)[] = [];

  constructor(deps: OnlineDevicesDeps) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#states.size;
  }

  /** Registers with the host and the session table. The host uses `relay` for commands to devices without a session. */
  start(relay?: Relay, component?: NetworkComponent): void {
    const { host, sessions } = this.#deps;
    this.#cleanups.push(
      host.open(relay, component),
      sessions.listen((event) => this.#onSession(event)),
    );
  }

  /**
   * Ends the sessions of all clients that are still connected. They would otherwise stay in the session table, which
   * other gateways of the node may go on using.
   */
  stop(): void {
    for (const client of this.#clients.keys()) {
      client.backlog?.discard('stopping');
      this.remove(client, 'stopping');
    }
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
  }

  /** Returns a promise for each client whose backlog is still being handled. */
  listBacklogs(): Promise<void>[] {
    return [...this.#clients.keys()].flatMap(({ backlog }) => backlog?.whenHandled() ?? []);
  }

  /** Registers a client that has connected at the wall time `nowMs`. */
  add(client: SessionClient, nowMs: number): void {
    this.#clients.set(client, true);
    if (client.backlog !== undefined) {
      const startVersion = this.#deps.host.localDevices.versions.next(nowMs);
      client.backlog.sequence = startVersion;
      this.#backlogOrders.set(client, { startVersion, hasHadSession: false });
    }
    // An earlier connection with this client id may still have delayed reports, so flush them. A broker has done that
    // on connect. It calls this method only with the client's first message, which is too late.
    if (!this.#deps.isBroker) this.#deps.pace.hurry(client.clientId);
  }

  /**
   * Records that a client has logged in as a device. Kicking that device disconnects the client, even if it carries
   * other devices.
   */
  onLogin(client: SessionClient, device: DeviceRef): void {
    this.#logins.set(client, orderKeyOf(device));
  }

  /**
   * Records that a client has disconnected at the wall time `nowMs`, although messages of it are still queued. If its
   * backlog has not even opened a session, the node may have read it late, so only the start of the connection counts.
   */
  markEnded(client: SessionClient, nowMs: number): void {
    if (this.hasEnded(client)) return;
    const order = this.#backlogOrders.get(client);
    const { versions } = this.#deps.host.localDevices;
    this.#endVersions.set(client, order?.hasHadSession === false ? order.startVersion : versions.next(nowMs));
  }

  hasEnded(client: SessionClient): boolean {
    return this.#endVersions.has(client);
  }

  /** Makes the reports of a client count as newer than those of `session`, whose backlog it waits for. */
  orderAfter(client: SessionClient, session: Session): void {
    const [connection = 0] = this.describeDevice(session, session.client)?.attached.nextOrder(undefined) ?? [];
    const order = this.#backlogOrders.get(client);
    const endVersion = this.#endVersions.get(client);
    if (order !== undefined) order.startVersion = Math.max(order.startVersion, connection);
    if (endVersion !== undefined) this.#endVersions.set(client, Math.max(endVersion, connection));
  }

  /** Removes a client that has disconnected, and ends the sessions of its devices. */
  remove(client: SessionClient, reason: DisconnectReason | 'kicked'): void {
    this.#deps.pace.hurry(client.clientId);
    for (const session of this.#deps.sessions.of(client)) this.#close(session, reason);
    this.#clients.delete(client);
    this.#deps.charges.stopCharging(client);
  }

  /** Kicks the devices of a client whose login was revoked, and disconnects it. */
  revoke(client: SessionClient): void {
    for (const session of this.#deps.sessions.of(client)) this.#close(session, 'kicked');
    client.close('not-authorized');
  }

  /**
   * Opens the session of a device on a client. Returns `undefined` if there is no capacity, or the client has
   * disconnected. With `yieldsToOthers`, the session yields to a connection that another node opens at about the same
   * time. `topic` is that of the message which brought the device online, from which a command topic can be derived
   * later.
   */
  open(origin: DeviceOrigin, client: SessionClient, yieldsToOthers = false, topic?: string): Session | undefined {
    const { sessions, charges } = this.#deps;
    // A device that reconnects before its old connection has ended needs no extra capacity.
    const hasCapacity = sessions.find(origin.device) !== undefined || charges.hasCapacityForDevice(client);
    const session = hasCapacity && this.#clients.has(client) ? sessions.open(origin.device, client) : undefined;
    if (session === undefined || this.#states.has(session)) return session;
    const order = this.#backlogOrders.get(client);
    if (order !== undefined) order.hasHadSession = true;
    order?.lostDevices?.delete(orderKeyOf(origin.device));
    this.#deps.counters.online += 1;
    charges.countDevice(session, 1);
    this.#attach(session, origin, yieldsToOthers, topic);
    return session;
  }

  /** Records that a message of the device has arrived. Attaches the device again if its parent has changed. */
  onMessage(session: Session, origin: DeviceOrigin | DeviceMessage): void {
    const state = this.find(session);
    const { via } = origin;
    if (state === undefined) return;
    if (!state.hasReported && 'properties' in origin) {
      state.hasReported = true;
      this.#deps.onFirstReport(origin);
    }
    if (via === undefined || (via.id === state.via?.id && via.product === state.via.product)) state.attached.markSeen();
    else this.#attach(session, origin);
  }

  /** Ends the session of a device that was reported offline. Its client stays connected. */
  leave(session: Session): void {
    this.#close(session, 'reported');
  }

  /** Returns the state of a device, whichever gateway of this node carries it. */
  find(session: Session): OnlineDevice | undefined {
    return this.#states.get(session) ?? allStates[session.epoch % allStates.length]?.get(session);
  }

  /**
   * Returns the state needed to publish a message of `sender`. A queued message can open or share a session that began
   * after its connection ended. With that session's connection number, it would count as newer than the reports of the
   * device's next connection, so its number is limited to the version at the end.
   */
  describeDevice(session: Session, sender: SessionClient): ReportingDevice | undefined {
    return this.#limitOrder(this.find(session), sender);
  }

  /**
   * Returns the state that a device had before it was taken from `sender`, if that client has ended. The rest of its
   * backlog keeps that connection number, and so is older than the reports of the client that has the device now.
   */
  describeLostDevice(device: DeviceRef, sender: SessionClient): ReportingDevice | undefined {
    if (!this.hasEnded(sender)) return undefined;
    return this.#limitOrder(this.#backlogOrders.get(sender)?.lostDevices?.get(orderKeyOf(device)), sender);
  }

  #rememberLostDevice({ client }: Session, state: OnlineDevice | undefined): void {
    const order = this.#backlogOrders.get(client);
    if (order === undefined || state === undefined) return;
    (order.lostDevices ??= new BoundedMap(lostDevicesMax)).set(state.orderKey, state);
  }

  #limitOrder(state: ReportingDevice | undefined, sender: SessionClient): ReportingDevice | undefined {
    const endVersion = this.#endVersions.get(sender);
    if (state === undefined || endVersion === undefined) return state;
    const attached: ReportingDevice['attached'] = {
      nextOrder: (ownMs) => {
        const [connection, ...rest] = state.attached.nextOrder(ownMs);
        return [Math.min(connection, endVersion), ...rest];
      },
      keep: (report) => state.attached.keep(report),
      storeTentatively: (report) => state.attached.storeTentatively(report),
      backUp: (lingers) => state.attached.backUp?.(lingers),
    };
    return { ...state, attached };
  }

  /**
   * Returns the state needed to publish for a device whose session is at another node. Values reported here also go to
   * the device's record.
   */
  describeRemoteDevice(device: DeviceRef): ReportingDevice {
    const name = refToName(device);
    // The outbox sends updates to the directory records of devices.
    const { localDevices } = this.#deps.host;
    const { outbox } = localDevices;
    const attached: ReportingDevice['attached'] = {
      // The client at the other node reports too, and neither connection counts as the newer one, so the order has no
      // connection number.
      nextOrder: (ownMs) => localDevices.nextOrder(undefined, ownMs),
      keep: (report) => outbox.addReport(name, report),
      storeTentatively: (report) => outbox.addTentativeReport(name, report),
      backUp: (lingers) => outbox.backUp(name, lingers),
    };
    return {
      reportTopic: reportTopic(device),
      orderKey: orderKeyOf(device),
      attached,
      memoRevision: -1,
      onlySinks: undefined,
    };
  }

  /** Whether the name is known to be a device: its product is defined, or it has reported in its current session. */
  isDevice(device: DeviceRef): boolean {
    const { products, sessions } = this.#deps;
    const session = sessions.find(device);
    return products?.find(device.product) !== undefined || (session && this.find(session))?.hasReported === true;
  }

  /** Cleans up after a session that another client on this node has taken over. The device stays online. */
  #onSession(event: SessionEvent): void {
    if (event.kind !== 'replaced') return;
    this.#deps.charges.countDevice(event.previous, -1);
    const state = this.#states.get(event.previous);
    if (!this.#states.delete(event.previous)) return;
    this.#rememberLostDevice(event.previous, state);
    this.#deps.onGone(event.previous);
    event.previous.client.onDeviceLost?.(event.previous.device, 'taken-over');
    this.#disconnectAfterTakeover(event.previous, state?.hasReported === true);
  }

  /** Announces the device to the host, and creates its state. The host calls `drop` to end the session. */
  #attach(session: Session, { via, onlineForMs }: DeviceOrigin, yieldsToOthers = false, topic?: string): void {
    const { device, client } = session;
    const onReply = (reply: PortReply): void => this.#deps.onReply(session, reply);
    const attached = this.#deps.host.attach(device, {
      clientId: client.clientId,
      remote: client.remote,
      via,
      onlineForMs: onlineForMs ?? client.onlineForMs,
      yieldsToOtherNode: yieldsToOthers,
      hasEnded: this.hasEnded(client),
      topic: mayBeServer(client) ? topic : undefined,
      command: (command) => this.#deps.command(session, command),
      answer: onReply,
      drop: (reason) => {
        const hasReported = this.#states.get(session)?.hasReported === true;
        this.#close(session, reason);
        const isLoggedInAsDevice = (this.#logins.get(client) ?? client.user) === orderKeyOf(device);
        if (reason === 'kicked' && isLoggedInAsDevice) client.close('not-authorized');
        else if (reason === 'kicked') this.#disconnect(client, 'not-authorized');
        else if (reason === 'moved') this.#disconnectAfterTakeover(session, hasReported);
      },
    });
    // A subscriber of the `online` event may have ended the session already.
    if (this.#deps.sessions.find(device) !== session) {
      attached.close('lost');
      return;
    }
    const state = {
      attached,
      forwardReply: onReply,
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

  #close(session: Session, reason: string): void {
    const { sessions, counters, onGone } = this.#deps;
    const state = this.#states.get(session);
    if (!sessions.close(session)) return;
    this.#deps.charges.countDevice(session, -1);
    this.#states.delete(session);
    if (reason === 'moved') this.#rememberLostDevice(session, state);
    onGone(session);
    counters[reason === 'moved' ? 'moved' : 'offline'] += 1;
    state?.attached.close(reason);
    session.client.onDeviceLost?.(session.device, reason);
  }

  /**
   * Disconnects a client whose device was taken over by another client. A client of a broker may be a plain subscriber,
   * so it stays connected unless the name is known to be a device.
   */
  #disconnectAfterTakeover({ client, device }: Session, hasReported: boolean): void {
    const { isBroker: isShared, host } = this.#deps;
    if (!isShared) {
      this.#disconnect(client, 'taken-over');
      return;
    }
    if (client.takesCommands === false) return;
    const disconnect = (isDevice: boolean): void => {
      const why = `another client has taken device ${orderKeyOf(device)} over`;
      if (!isDevice || !this.#disconnect(client, 'taken-over', why)) return;
      host.log(device, 'disconnected', `${client.clientId}: ${why}`);
    };
    if (hasReported || this.isDevice(device)) disconnect(true);
    else void host.isKnown(device).then(disconnect);
  }

  /**
   * Disconnects a client that has lost its last device. Returns false, and does nothing, if the client has other
   * devices or is gone.
   */
  #disconnect(client: SessionClient, reason: 'taken-over' | 'not-authorized', why?: string): boolean {
    // A pooled client stands for many connectionless senders and always stays open. Closing it only forces a new check
    // of its credentials, so it may still have devices.
    if (client.isPooled !== true) {
      if (!this.#clients.has(client) || this.#deps.sessions.of(client).length > 0) return false;
      if (reason === 'taken-over') this.#deps.counters.takenOver += 1;
    }
    client.close(reason, why);
    return true;
  }
}

/**
 * Whether the client may accept commands for many devices, as a LoRaWAN network server does. That holds for a
 * connection (no `onlineForMs`) and for an external broker (`hasOtherTopics`). A device without a connection fetches
 * its commands itself, so its client does not qualify.
 */
function mayBeServer({ onlineForMs, hasOtherTopics }: SessionClient): boolean {
  return onlineForMs === undefined || hasOtherTopics === true;
}

/** The key that keeps the messages of one device in order. */
export function orderKeyOf({ product, id }: DeviceRef): string {
  return `${product}/${id}`;
}
