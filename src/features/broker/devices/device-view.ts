/**
 * Lets an ordinary client of the MQTT broker act as a device.
 *
 * The _device gateway_ decodes the messages of devices into events, and sends them _commands_. A device is named
 * `product/id`, and a _parent_ device may carry the messages of its _children_. A client that subscribes to the
 * commands of a device _takes it over_ from the client that had it before. But a filter such as `boiler/b1/#` is also
 * used by dashboards, so such a client counts as a _watcher_ until it publishes as that device.
 */
import { SmallMap } from '../../../base/collections/small-map.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { headersBytesMax, headersMax } from '../../../base/limits.ts';
import { Delivery } from '../machine/delivery.ts';
import { Message, type MessageFields } from '../../../io/mqtt/machine/message.ts';
import type { Qos } from '../../../io/mqtt/machine/packets.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { SessionLink } from '../machine/session.ts';
import { matchesFilter, parseFilter } from '../../../io/mqtt/machine/topic-filter.ts';
import type {
  DisconnectReason,
  CloseReason,
  DeviceClient,
  DeviceClientHandlers,
  DeviceOrigin,
  DeviceRef,
  MessageOutcome,
  ResendState,
  RetainedWish,
  SubscribeOutcome,
  TransportMessage,
} from '../../devices/api/device.ts';
import { movingMessage } from '../../devices/api/machine/reconnect-grace.ts';
import { isResponseFilter } from '../../devices/api/response-filter.ts';
import { findEntryCost } from '../../../cluster/access/machine/quotas.ts';
import type { Holding } from '../../../cluster/access/usage.ts';
import type { Principal } from '../../../cluster/access/principal.ts';
import { copierIdPrefix, isSystemMqttTopic } from '../../../cluster/access/system-names.ts';
import type { TopicOwners } from '../../../cluster/access/topic-owners.ts';
import { nameToRef } from '../../devices/api/device-names.ts';
import type { LoginPass } from '../../devices/api/login-pass.ts';
import { findPass } from '../access/admitted.ts';
import { toPublisher } from '../api/event-message.ts';
import type { ClientReports } from '../client-reports.ts';
import { type CommandLimits, commandTooLarge, CommandWindow } from './command-window.ts';
import type { ReadRetained, RetainedReplay } from './retained-replay.ts';
import { mqttRootOf, toClusterName, toOwnName } from '../../../base/tenant-names.ts';

/** The device gateway, as the listeners of a broker use it. */
export interface BrokerDevices {
  readonly accept: (client: DeviceClient) => void;
  /**
   * If a filter covers all topics of one device, returns the filter of its commands. Clients that only watch a device
   * use such filters too.
   */
  readonly findCommandFilter: (filter: string) => string | undefined;
  /**
   * False if the gateway's protocol does not include the JSON protocol. The devices of a tenant can always use JSON.
   */
  readonly hasJson?: boolean;
  /**
   * True if all devices share the topic, so that its messages must stay between a client and the gateway. The broker
   * does not route them to other subscribers.
   */
  readonly isPrivateTopic?: (topic: string, tenant: string | undefined) => boolean;
  /** The gateway's `acknowledgeTimeoutMs`. The broker waits at least this long for the outcome of a message. */
  readonly acknowledgeTimeoutMs?: number | undefined;
  /** Maps the topics of the gateway's protocol to the devices that own them. */
  readonly owners?: TopicOwners;
  /** The broker's option `publisherHeader`, which adds the client id to the headers of events. */
  readonly publisherHeader?: boolean;
  readonly replay?: RetainedReplay;
  /**
   * Set if the listener has only devices, as that of `createMqttGateway`. The gateway then gets each client when it
   * connects, and decides on all topics and filters. Harmless mistakes in packets are tolerated.
   */
  readonly exclusive?: {
    toPayload(bytes: Uint8Array): Uint8Array;
    limitCommands(client: Pick<ViewedClient, 'clientId' | 'close'>): CommandLimits;
  };
  /** Reports a message that neither the gateway nor any subscriber accepted. */
  readonly reportUnreceived: (topic: string) => void;
}

/** The part of a broker client that a `DeviceView` uses. */
interface ViewedClient extends SessionLink, Pick<DeviceClient, 'clientId' | 'remote' | 'user' | 'hasReasonCodes'> {
  /** Number of commands that may be in flight. */
  readonly commandsMax: number;
  /** Whether a subscription of the client's session matches the topic. */
  isSubscribed(topic: string): boolean;
  readonly readRetained: ReadRetained;
  /** The client's memory account. `keep` charges bytes to it, and returns false if they exceed the quota. */
  readonly holding: Pick<Holding, 'tryRetain'>;
  close(code: number, why: string): void;
}

/** A subscribed filter that covers the commands of a device. */
interface CommandFilter {
  /** The filter, without the group prefix of a shared subscription. */
  readonly filter: string;
  readonly isShared: boolean;
  readonly qos: Qos;
  /**
   * True until the client has shown that it is the device. A client that only watches stays connected when another one
   * takes the device over.
   */
  mayOnlyWatch: boolean;
}

/**
 * Adapts a broker client to the `DeviceClient` interface of the device gateway. It exists only on the node of the
 * connection, so each message is decoded once.
 *
 * The broker client calls the `on…` methods with its packets. The gateway learns of the client on its first publish or
 * subscription, registers handlers with `listen`, and sends commands with `send`. `end` closes the view. After
 * `postponeEnd`, commands fail, but the gateway is notified of the end only later.
 *
 * Invariants:
 * - The gateway sees the topics of a tenant without the tenant's prefix (`#tenantPrefix`).
 * - Commands bypass the MQTT session, so they are never queued for a later connection.
 * - A takeover of a device disconnects only a client that has shown that it is that device.
 */
export class DeviceView implements DeviceClient {
  readonly clientId: string;
  readonly remote: string;
  readonly user: string | undefined;
  readonly tenant: string | undefined;
  /** The tenant's topic prefix. Topics have it in the broker, but not in the gateway. */
  readonly #tenantPrefix: string;
  readonly #client: ViewedClient;
  readonly #principal: Principal;
  readonly #devices: BrokerDevices;
  readonly #reports: ClientReports;
  /** The gateway's handlers. Undefined until the gateway has accepted the client. */
  #handlers: DeviceClientHandlers | undefined;
  /** The command filters that the gateway has granted, by the subscribed filter without `#tenantPrefix`. */
  #filters: SmallMap<string, CommandFilter> | undefined;
  /**
   * Topics on which the client publishes as a device, and which its own `product/id/#` filter also matches. Its own
   * messages on them are not sent back to it (`isEcho`).
   */
  #echoTopics: Set<string> | undefined;
  #window: CommandWindow | undefined;
  /** True if the client may only request its own secret (provisioning). */
  readonly #isProvisioning: boolean;
  /** Returns the device that a topic belongs to, if that may be a child of the client's device. */
  readonly #findChild: LoginPass['findChild'];
  #hasReceivedCommand = false;
  #hasEnded = false;
  #isEndPostponed = false;
  #refusesCommands = false;

  constructor(client: ViewedClient, principal: Principal, devices: BrokerDevices, reports: ClientReports) {
    this.clientId = client.clientId;
    this.remote = client.remote;
    this.user = client.user;
    this.tenant = principal.scope.tenant?.name;
    this.#tenantPrefix = mqttRootOf(this.tenant);
    this.#client = client;
    this.#principal = principal;
    this.#isProvisioning = this.pass?.enrol !== undefined;
    this.#findChild = this.pass?.findChild;
    this.#devices = devices;
    this.#reports = reports;
  }

  /** Extra information from the client's device login, such as whether it may only request its secret. */
  get pass(): DeviceClient['pass'] {
    return findPass(this.#principal);
  }

  get hasReasonCodes(): boolean | undefined {
    return this.#client.hasReasonCodes;
  }

  get speaksOnlyJson(): boolean {
    const { tenant } = this.#principal.scope;
    return tenant !== undefined && tenant.deviceProtocols !== true;
  }

  /** Number of commands that wait to be sent or acknowledged. */
  get commandCount(): number {
    return this.#window?.size ?? 0;
  }

  get takesCommands(): boolean {
    return [...(this.#filters?.values() ?? [])].some((filter) => !filter.mayOnlyWatch);
  }

  /** True while the device directory may still refuse the last message. */
  get isChecking(): boolean {
    return this.#handlers?.isChecking?.() === true;
  }

  /** Resolves with true when the gateway has published the last message, and with false if only its outcome can tell. */
  async whenPublished(): Promise<boolean> {
    return !this.isChecking || ((await this.#handlers?.whenPublished?.()) ?? false);
  }

  /**
   * Sends waiting commands, after the client has acknowledged a message of its session. Returns false if no command was
   * pending.
   */
  proceed(): boolean {
    if (this.commandCount === 0) return false;
    this.#window?.proceed();
    return true;
  }

  /** Whether the client may act (`speak`) for a device. */
  allows(device: DeviceRef): boolean {
    const { tenant } = this;
    const named = tenant === undefined ? device : { product: toClusterName(tenant, device.product), id: device.id };
    return this.#principal.allows('speak', named);
  }

  mayTakeOver(device: DeviceRef, filter: string): boolean {
    const deviceName = `${toOwnName(device.product)}/${device.id}`;
    // A takeover needs the permission to publish as the device. Those topics are known only for the JSON protocol, so
    // for other protocols a sample topic of the command filter is checked instead.
    const topics = filter.startsWith(`${deviceName}/`)
      ? [`${deviceName}/report`, `${deviceName}/reply`]
      : [filter.replaceAll(/[+#]/g, 'any')];
    return this.#principal.allows('take-over', { device, topics });
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = handlers;
  }

  /**
   * Sends a command, and at QoS 1 resolves when the client has acknowledged it. The client must have subscribed to its
   * commands, with two exceptions. A command with `isPushed` needs no subscription, for protocols whose devices never
   * subscribe. A response to the client's own request (`isAnswer`) may match any subscription of its session.
   */
  async send(command: TransportMessage): Promise<void> {
    const { topic, payload, qos, headers, retain = false, isPushed = false, isAnswer = false } = command;
    this.#checkAvailable(isAnswer);
    const filters = this.#findFilters(topic);
    const isDeliverable =
      filters.length > 0 || isPushed || (isAnswer && this.#client.isSubscribed(this.#tenantPrefix + topic));
    if (!isDeliverable || !this.#mayReceiveCommand(topic)) {
      throw new ClusterError('unavailable', `client ${this.clientId} did not subscribe to ${topic}`);
    }
    if (this.#client.isFull) throw new ClusterError('overloaded', `client ${this.clientId} does not read its messages`);
    this.#hasReceivedCommand = true;
    const message = new Message({
      topic: this.#tenantPrefix + topic,
      payload,
      qos,
      retain,
      properties: { userProperties: Object.entries(headers) },
    });
    // The packet identifier 0 means QoS 0.
    const write = (packetId: number): boolean => {
      const delivery = new Delivery(message, packetId === 0 ? 0 : 1, {
        retain,
        subscriptionIds: undefined,
        shared: undefined,
      });
      delivery.packetId = packetId;
      return this.#client.publish(delivery, false);
    };
    if (qos > 0 && filters.some((filter) => filter.qos > 0)) {
      const client = this.#client;
      this.#window ??= new CommandWindow(() => client.commandsMax, this.#devices.exclusive?.limitCommands(client));
      await this.#window.send(command, write);
    } else if (!write(0)) throw commandTooLarge();
  }

  #checkAvailable(isResponse: boolean): void {
    if (this.#isEndPostponed || (this.#refusesCommands && !isResponse)) {
      throw new ClusterError('unavailable', movingMessage);
    }
  }

  get awaitsReply(): boolean {
    return this.#handlers?.inbox?.awaitsReply === true;
  }

  refuseCommands(): void {
    this.#refusesCommands = true;
  }

  resumeDevice(origin: DeviceOrigin): void {
    if (!this.#hasEnded) void this.attachToGateway()?.inbox?.resume(origin);
  }

  #mayReceiveCommand(topic: string): boolean {
    if (this.pass?.readsCommands === true) return !this.#principal.revoked.cancelled;
    return this.#principal.allowsAtGateway('mqtt-read', this.#tenantPrefix + topic);
  }

  /**
   * Whether the client may send a message to the gateway on a topic that its permissions do not cover, such as that of
   * a child, or one that several devices share. This is safe because `onMessage` checks the device. Wills and delayed
   * messages have no such check, and must not rely on it.
   */
  maySendToGateway(topic: string): boolean {
    const principal = this.#principal;
    if (this.speaksOnlyJson || !topic.startsWith(this.#tenantPrefix)) return false;
    const localTopic = this.#stripTenantPrefix(topic);
    if (this.#findChild?.(localTopic) !== undefined) {
      return !principal.revoked.cancelled && !isSystemMqttTopic(localTopic);
    }
    const { devices } = principal.scope;
    const isShared = devices !== undefined && this.#devices.owners?.isSharedWith((one) => devices.has(one), localTopic);
    return isShared === true && principal.allowsAtGateway('mqtt-publish', topic);
  }

  /** If the topic belongs to a child, returns that device and the parent (`via`) that carries its messages. */
  #findOrigin(topic: string): DeviceOrigin | undefined {
    const child = this.#findChild?.(topic);
    return child === undefined
      ? undefined
      : { device: nameToRef(toClusterName(this.tenant, child)), via: nameToRef(this.user ?? '') };
  }

  findSubscription(topic: string): 'plain' | 'shared' | 'none' {
    const filters = this.#findFilters(topic);
    if (filters.length === 0) return 'none';
    return filters.some(({ isShared }) => isShared) ? 'shared' : 'plain';
  }

  /** Passes retained messages to the gateway again, for a device protocol that has lost its state. */
  replayRetained(request: RetainedWish): void {
    this.#replay(request).catch((error: unknown) => {
      this.#reports.add('unreadable', this.clientId, `the retained messages about its devices: ${errorText(error)}`);
    });
  }

  async #replay(request: RetainedWish): Promise<void> {
    const [{ readRetained }, { parent }] = [this.#client, request];
    const messages = await this.#devices.replay?.find(this.#toBrokerQuery(request), this.clientId, readRetained);
    for (const { topic, payload } of messages ?? []) {
      if (this.#hasEnded) return;
      const isRetained = parent !== undefined;
      await this.#handlers?.onMessage({
        topic: this.#stripTenantPrefix(topic),
        payload,
        qos: 0,
        headers: noHeaders,
        isRetained,
        parent,
      });
    }
  }

  #toBrokerQuery(request: RetainedWish): RetainedWish {
    if (this.tenant === undefined) return request;
    const topics = request.topics.map((one) => ({
      filter: this.#tenantPrefix + one.filter,
      match: (topic: string) => one.match(this.#stripTenantPrefix(topic)),
    }));
    return { ...request, topics };
  }

  withdraw(command: TransportMessage): boolean {
    return this.#window?.withdraw(command) ?? false;
  }

  close(reason: CloseReason, why = 'another client subscribed to the commands of its device'): void {
    if (reason !== 'taken-over') this.#client.close(closeCodes[reason], `the device gateway says: ${reason}`);
    else if (this.takesCommands) {
      this.#reports.add('evicted', this.clientId, why);
      this.#client.close(codes.takenOver, why);
    }
  }

  /** Whether the client's own messages on this topic are withheld from it. A device would mistake them for commands. */
  isEcho(topic: string): boolean {
    return this.#echoTopics?.has(this.#stripTenantPrefix(topic)) === true;
  }

  /**
   * Whether messages on this topic stay between the client and the gateway. True if all devices share the topic, or if
   * the client may only request a secret.
   */
  isPrivate(topic: string): boolean {
    if (this.#isProvisioning) return true;
    return !this.speaksOnlyJson && this.#devices.isPrivateTopic?.(this.#stripTenantPrefix(topic), this.tenant) === true;
  }

  /**
   * Offers a message to the gateway. `id` deduplicates a resent QoS 2 message. The result `topic-invalid` means that it
   * is not a device message. `isForcedWill` marks the will of a client that this node has disconnected in order to stop
   * or to move it.
   */
  onMessage(
    message: MessageFields,
    id?: string,
    resends?: ResendState,
    isForcedWill = false,
  ): MessageOutcome | Promise<MessageOutcome> {
    const { payload, qos, properties } = message;
    const topic = this.#stripTenantPrefix(message.topic);
    const userProperties = properties?.userProperties;
    const publisher = this.#devices.publisherHeader === true ? toPublisher(this.clientId) : undefined;
    const headers = userProperties === undefined ? noHeaders : toHeaders(userProperties, publisher);
    const live = { topic, payload, qos, headers, id, publisher, child: this.#findOrigin(topic), resends, isForcedWill };
    // The command `scalebus retained copy` publishes old messages again, which the gateway must not take for live ones.
    // They are recognized by that command's client id. The retain flag alone would not do, because devices set it on
    // live messages too, and bridges forward it.
    const isCopy = message.retain && toOwnName(this.clientId).startsWith(copierIdPrefix);
    // If the gateway has not accepted this client, nobody has checked that it may publish for the child.
    const outcomeWithoutGateway = live.child === undefined ? 'retry' : 'not-authorized';
    const outcome =
      this.attachToGateway()?.onMessage(isCopy ? { ...live, isRetained: true, isCopy } : live) ?? outcomeWithoutGateway;
    if (outcome === 'topic-invalid' || outcome === 'payload-invalid') return outcome;
    if (this.#filters !== undefined) this.#onDeviceMessage(topic);
    if (userProperties?.some(([name]) => !Object.hasOwn(headers, name)) === true) {
      this.#reports.add('headersDropped', this.clientId, headersLimitMessage, topic);
    }
    return outcome;
  }

  /** Called after the broker has published a message that was not for the gateway. */
  onPlainMessage({ topic, retain }: Pick<MessageFields, 'topic' | 'retain'>, code: number): void {
    if (code === codes.noSubscribers && !retain) this.#devices.reportUnreceived(topic);
  }

  /** Returns the gateway's decision, if the filter is one for the gateway. */
  onSubscribe(text: string, qos: Qos): SubscribeOutcome | undefined {
    const filter = this.#stripTenantPrefix(text);
    if (filter.startsWith('$') && this.#devices.exclusive === undefined) {
      this.#onSharedSubscribe(filter, qos);
      return undefined;
    }
    // A filter for responses is not a subscription to commands. `send` finds it in the session.
    if ((this.#devices.hasJson !== false || this.tenant !== undefined) && isResponseFilter(filter)) return undefined;
    const commands = this.#devices.findCommandFilter(filter);
    const request = { filter: this.#tenantPrefix + (commands ?? filter), group: undefined };
    if (!this.#principal.allows('mqtt-subscribe', request)) return undefined;
    const mayOnlyWatch = commands !== undefined;
    const outcome = this.attachToGateway()?.onSubscribe(filter, mayOnlyWatch);
    if (outcome === 'granted') {
      (this.#filters ??= new SmallMap()).set(filter, { filter, isShared: false, qos, mayOnlyWatch });
    }
    return outcome;
  }

  /**
   * Handles a shared subscription. Only a filter for the commands of many devices counts, because the members of a
   * group must not take a device over from each other.
   */
  #onSharedSubscribe(text: string, qos: Qos): void {
    const request = parseFilter(text);
    if (request?.group === undefined || !this.#principal.allows('mqtt-subscribe', request)) return;
    const filter = this.#stripTenantPrefix(request.filter);
    if (this.attachToGateway()?.onSharedSubscribe?.(filter) !== 'granted') return;
    (this.#filters ??= new SmallMap()).set(text, { filter, isShared: true, qos, mayOnlyWatch: true });
  }

  #findFilters(topic: string): readonly CommandFilter[] {
    return [...(this.#filters?.values() ?? [])].filter(({ filter }) => matchesFilter(filter, topic));
  }

  onUnsubscribe(text: string): void {
    const filter = this.#stripTenantPrefix(text);
    if (this.#filters?.delete(filter) === true) this.#handlers?.onUnsubscribe(filter);
  }

  onPuback(packetId: number, code: number): void {
    this.#window?.onPuback(packetId, code);
  }

  /**
   * Called when the connection has ended. `code` is the reason code if the broker ended it, and `isNormalDisconnect` is
   * true if the client disconnected normally. `will` is set if its will is due.
   */
  end(code: number | undefined, isNormalDisconnect: boolean, will: MessageFields | undefined): void {
    this.#hasEnded = true;
    // Unsubscribe first, so that the client's will cannot take a device over.
    for (const filter of this.#filters?.keys() ?? []) this.#handlers?.onUnsubscribe(filter);
    this.#filters = undefined;
    this.#window?.end();
    const reason = isNormalDisconnect ? 'left' : (endReasons.get(code) ?? 'protocol');
    if (will !== undefined) void this.onMessage(will, undefined, undefined, reason === 'stopping');
    if (!this.#isEndPostponed) this.#handlers?.onClosed(reason);
  }

  /**
   * Defers the gateway's `onClosed` until the returned function is called, so that the client's devices stay online
   * while it moves to another node. Call this right before the broker ends the connection.
   */
  postponeEnd(): (() => void) | undefined {
    const handlers = this.#handlers;
    this.#isEndPostponed = handlers !== undefined;
    return handlers && (() => handlers.onClosed('stopping'));
  }

  /** Returns the gateway's handlers. The gateway learns of a client here, when it first publishes or subscribes. */
  attachToGateway(): DeviceClientHandlers | undefined {
    if (this.#handlers === undefined) this.#devices.accept(this);
    return this.#handlers;
  }

  /** Removes the tenant's prefix from a topic or filter. A shared subscription is returned unchanged. */
  #stripTenantPrefix(text: string): string {
    return this.tenant !== undefined && text.startsWith(this.#tenantPrefix)
      ? text.slice(this.#tenantPrefix.length)
      : text;
  }

  /**
   * Called for a device message. If the client has subscribed to all topics of that device, it no longer counts as a
   * watcher, and the topic is added to `#echoTopics`.
   */
  #onDeviceMessage(topic: string): void {
    const [product = '', id = '', kind] = topic.split('/', 3);
    const filter = this.#filters?.get(`${product}/${id}/#`);
    if (filter === undefined) return;
    filter.mayOnlyWatch = false;
    // An ordinary client may use topics of this form too, and must keep getting its own messages. So they are withheld
    // only if the client has sent a report, has received a command, or publishes for a device that the gateway knows.
    const isDevice =
      kind === 'report' || this.#hasReceivedCommand || this.#handlers?.isDevice?.({ product, id }) === true;
    if (!isDevice) return;
    this.#echoTopics ??= new Set();
    if (this.#echoTopics.size >= echoesMax || this.#echoTopics.has(topic)) return;
    if (this.#client.holding.tryRetain(findEntryCost(topic))) this.#echoTopics.add(topic);
  }
}

const echoesMax = 1000;
const headersLimitMessage = `an event has at most ${headersMax - 1} of them, in ${headersBytesMax} bytes`;
const noHeaders = Object.freeze({});
const closeCodes = {
  'not-authorized': codes.notAuthorized,
  overloaded: codes.quota,
  stopping: codes.stopping,
} as const;
/** Maps the reason code with which the broker ended a connection to the reason that the gateway gets. */
const endReasons = new Map<number | undefined, DisconnectReason>([
  [undefined, 'lost'],
  [codes.keepAlive, 'silent'],
  [codes.takenOver, 'taken-over'],
  [codes.busy, 'overloaded'],
  [codes.quota, 'overloaded'],
  [codes.stopping, 'stopping'],
  [codes.useAnotherServer, 'stopping'],
  [codes.notAuthorized, 'not-authorized'],
  [codes.administrative, 'not-authorized'],
  [codes.connectTime, 'not-authorized'],
]);

/**
 * Converts as many user properties to headers as an event can carry, and leaves space for the publisher and for the
 * header that a rule adds.
 */
function toHeaders(
  properties: readonly (readonly [string, string])[],
  publisher: string | undefined,
): Readonly<Record<string, string>> {
  // Sizes are upper bounds: a UTF-16 code unit takes at most 3 bytes in UTF-8.
  let capacity = headersBytesMax - 64 - (publisher === undefined ? 0 : 16 + 3 * publisher.length);
  const fitting = [...new Map(properties)].filter(([name, value]) => {
    const size = 3 * (name.length + value.length);
    if (name === '' || size > capacity) return false;
    capacity -= size;
    return true;
  });
  return Object.fromEntries(fitting.slice(0, headersMax - (publisher === undefined ? 1 : 2)));
}
