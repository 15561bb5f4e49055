import { SmallMap } from '../../../base/collections/small-map.js';
import { ClusterError, errorText } from '../../../base/errors.js';
import { headersBytesMax, headersMax } from '../../../base/limits.js';
import { Delivery } from '../machine/delivery.js';
import { Message, type MessageFields } from '../../../io/mqtt/machine/message.js';
import type { Qos } from '../../../io/mqtt/machine/packets.js';
import { codes } from '../../../io/mqtt/machine/reason-codes.js';
import { packetIdMax, type SessionLink } from '../machine/session.js';
import { matchesFilter, parseFilter } from '../../../io/mqtt/machine/topic-filter.js';
import type {
  ClientEnd,
  CloseReason,
  DeviceClient,
  DeviceClientHandlers,
  DeviceOrigin,
  DeviceRef,
  MessageOutcome,
  RetainedWish,
  TransportMessage,
} from '../../devices/api/device.js';
import { isAnswerFilter } from '../../devices/api/answer-filter.js';
import { findEntryCost } from '../../../cluster/access/machine/quotas.js';
import type { Holding } from '../../../cluster/access/usage.js';
import type { Principal } from '../../../cluster/access/principal.js';
import { copierIdStart, isSystemMqttTopic } from '../../../cluster/access/system-names.js';
import type { TopicOwners } from '../../../cluster/access/topic-owners.js';
import { nameToRef } from '../../devices/api/device-names.js';
import type { LoginPass } from '../../devices/api/login-pass.js';
import { findPass } from '../access/admitted.js';
import { toPublisher } from '../api/event-message.js';
import type { ClientReports } from '../client-reports.js';
import { type CommandRules, commandTooLarge, CommandWindow } from './command-window.js';
import type { ReadRetained, RetainedReplay } from './retained-replay.js';
import { mqttRootOf, toClusterName, toOwnName } from '../../../base/tenant-names.js';

/** The device gateway on the listeners of a broker. */
export interface BrokerDevices {
  readonly accept: (client: DeviceClient) => void;
  /** For a filter that has all topics of a device: the filter of its commands. Clients that only watch a device use such filters too. */
  readonly findCommandsIn: (filter: string) => string | undefined;
  /** False if the protocol does not include that of JSON. The devices of a tenant always speak it. */
  readonly hasJson?: boolean;
  /** See `DeviceProtocol.isPrivateTopic`. */
  readonly isPrivateTopic?: (topic: string, tenant: string | undefined) => boolean;
  /** The option of the gateway. The broker waits at least this long for the outcome of a message. */
  readonly acknowledgeTimeoutMs?: number | undefined;
  /** The topics of its protocol. */
  readonly owners?: TopicOwners;
  /** The option of the broker. */
  readonly publisherHeader?: boolean;
  readonly replay?: RetainedReplay;
  /** Neither the gateway nor a subscriber wanted a message. */
  readonly reportUnwanted: (topic: string) => void;
}

interface ViewedClient extends SessionLink, Pick<DeviceClient, 'clientId' | 'remote' | 'user'> {
  readonly commandsMax: number;
  /** Whether one of its own subscriptions has the topic. */
  isSubscribed(topic: string): boolean;
  readonly readRetained: ReadRetained;
  readonly holding: Pick<Holding, 'keep'>;
  close(code: number, why: string): void;
}

/** A filter that has the commands of a device. */
interface CommandFilter {
  /** Without the group of a shared subscription. */
  readonly filter: string;
  readonly isShared: boolean;
  readonly qos: Qos;
  /** The client has not shown yet that it is the device, so it stays connected when another one takes over. */
  mayOnlyWatch: boolean;
}

/** A client of the broker as the device gateway sees it. Only the node with the connection has it, so each message is decoded once. */
export class DeviceView implements DeviceClient {
  readonly clientId: string;
  readonly remote: string;
  readonly user: string | undefined;
  readonly tenant: string | undefined;
  /** The broker has it before the topics of a tenant, and the gateway does not. */
  readonly #root: string;
  readonly #client: ViewedClient;
  readonly #principal: Principal;
  readonly #devices: BrokerDevices;
  readonly #reports: ClientReports;
  #handlers: DeviceClientHandlers | undefined;
  #filters: SmallMap<string, CommandFilter> | undefined;
  #echoes: Set<string> | undefined;
  #window: CommandWindow | undefined;
  readonly #isEnrolling: boolean;
  readonly #findChild: LoginPass['findChild'];
  #hasGotCommand = false;
  #hasEnded = false;
  #isEndPostponed = false;

  constructor(client: ViewedClient, principal: Principal, devices: BrokerDevices, reports: ClientReports) {
    this.clientId = client.clientId;
    this.remote = client.remote;
    this.user = client.user;
    this.tenant = principal.scope.tenant?.name;
    this.#root = mqttRootOf(this.tenant);
    this.#client = client;
    this.#principal = principal;
    this.#isEnrolling = this.pass?.enrol !== undefined;
    this.#findChild = this.pass?.findChild;
    this.#devices = devices;
    this.#reports = reports;
  }

  get pass(): DeviceClient['pass'] {
    return findPass(this.#principal);
  }

  get speaksOnlyJson(): boolean {
    const { tenant } = this.#principal.scope;
    return tenant !== undefined && tenant.deviceProtocols !== true;
  }

  /** Commands that wait to be sent or acknowledged. */
  get commandCount(): number {
    return this.#window?.size ?? 0;
  }

  get takesCommands(): boolean {
    return [...(this.#filters?.values() ?? [])].some((filter) => !filter.mayOnlyWatch);
  }

  /** The directory may still refuse the last message. */
  get isChecking(): boolean {
    return this.#handlers?.isChecking?.() === true;
  }

  /** The client has acknowledged a message of its session. Returns false if no command was open. */
  proceed(): boolean {
    if (this.commandCount === 0) return false;
    this.#window?.proceed();
    return true;
  }

  allows(device: DeviceRef): boolean {
    const { tenant } = this;
    const named = tenant === undefined ? device : { product: toClusterName(tenant, device.product), id: device.id };
    return this.#principal.allows('speak', named);
  }

  mayTakeOver(device: DeviceRef, filter: string): boolean {
    const own = `${toOwnName(device.product)}/${device.id}`;
    // Only a protocol knows the topics of its devices. For others than JSON, the topics of the commands stand in for them.
    const topics = filter.startsWith(`${own}/`)
      ? [`${own}/report`, `${own}/reply`]
      : [filter.replaceAll(/[+#]/g, 'any')];
    return this.#principal.allows('take-over', { device, topics });
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = handlers;
  }

  async send(command: TransportMessage): Promise<void> {
    const { topic, payload, qos, headers, retain = false, isPushed = false, isAnswer = false } = command;
    this.#checkConnected();
    const filters = this.#findFilters(topic);
    const isWanted = filters.length > 0 || isPushed || (isAnswer && this.#client.isSubscribed(this.#root + topic));
    if (!isWanted || !this.#mayGet(topic)) {
      throw new ClusterError('unavailable', `client ${this.clientId} did not subscribe to ${topic}`);
    }
    if (this.#client.isFull) throw new ClusterError('overloaded', `client ${this.clientId} does not read its messages`);
    this.#hasGotCommand = true;
    const message = new Message({
      topic: this.#root + topic,
      payload,
      qos,
      retain,
      properties: { userProperties: Object.entries(headers) },
    });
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
      await (this.#window ??= new CommandWindow(commandRules, () => this.#client.commandsMax)).send(command, write);
    } else if (!write(0)) throw commandTooLarge();
  }

  #checkConnected(): void {
    if (this.#isEndPostponed) throw new ClusterError('unavailable', `client ${this.clientId} moves to another node`);
  }

  #mayGet(topic: string): boolean {
    if (this.pass?.readsCommands === true) return !this.#principal.revoked.cancelled;
    return this.#principal.allowsAtGateway('mqtt-read', this.#root + topic);
  }

  /** Whether the client may publish on a topic that is not its own, because `onMessage` checks the device. Wills and delayed messages have no such check. */
  mayOffer(topic: string): boolean {
    const principal = this.#principal;
    if (this.speaksOnlyJson || !topic.startsWith(this.#root)) return false;
    const own = this.#toOwn(topic);
    if (this.#findChild?.(own) !== undefined) return !principal.revoked.cancelled && !isSystemMqttTopic(own);
    const { devices } = principal.scope;
    const isShared = devices !== undefined && this.#devices.owners?.isSharedWith((one) => devices.has(one), own);
    return isShared === true && principal.allowsAtGateway('mqtt-publish', topic);
  }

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

  replayRetained(wish: RetainedWish): void {
    this.#replay(wish).catch((error: unknown) => {
      this.#reports.add('unreadable', this.clientId, `the retained messages about its devices: ${errorText(error)}`);
    });
  }

  async #replay(wish: RetainedWish): Promise<void> {
    const [{ readRetained }, { parent }] = [this.#client, wish];
    const messages = await this.#devices.replay?.find(this.#toBrokerWish(wish), this.clientId, readRetained);
    for (const { topic, payload } of messages ?? []) {
      if (this.#hasEnded) return;
      const isRetained = parent !== undefined;
      await this.#handlers?.onMessage({
        topic: this.#toOwn(topic),
        payload,
        qos: 0,
        headers: noHeaders,
        isRetained,
        parent,
      });
    }
  }

  #toBrokerWish(wish: RetainedWish): RetainedWish {
    if (this.tenant === undefined) return wish;
    const topics = wish.topics.map((one) => ({
      filter: this.#root + one.filter,
      match: (topic: string) => one.match(this.#toOwn(topic)),
    }));
    return { ...wish, topics };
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

  /** Says whether the client's own messages on a topic are kept from it. A device would mistake them for commands. */
  isEcho(topic: string): boolean {
    return this.#echoes?.has(this.#toOwn(topic)) === true;
  }

  /** All devices use the topic, or the client may only ask for a secret. So the messages are between it and the gateway. */
  isPrivate(topic: string): boolean {
    if (this.#isEnrolling) return true;
    return !this.speaksOnlyJson && this.#devices.isPrivateTopic?.(this.#toOwn(topic), this.tenant) === true;
  }

  /** Offers a message to the gateway. `topic-invalid` means that it is not the message of a device. */
  onMessage(message: MessageFields, id?: string): MessageOutcome | Promise<MessageOutcome> {
    const { payload, qos, properties } = message;
    const topic = this.#toOwn(message.topic);
    const given = properties?.userProperties;
    const publisher = this.#devices.publisherHeader === true ? toPublisher(this.clientId) : undefined;
    const headers = given === undefined ? noHeaders : toHeaders(given, publisher);
    const live = { topic, payload, qos, headers, id, publisher, child: this.#findOrigin(topic) };
    // The flag alone says nothing: devices set it on live messages, and bridges pass those on with it.
    const isCopy = message.retain && toOwnName(this.clientId).startsWith(copierIdStart);
    const unchecked = live.child === undefined ? 'retry' : 'not-authorized';
    const outcome = this.#open()?.onMessage(isCopy ? { ...live, isRetained: true, isCopy } : live) ?? unchecked;
    if (outcome === 'topic-invalid' || outcome === 'payload-invalid') return outcome;
    if (this.#filters !== undefined) this.#onOwnTopic(topic);
    if (given?.some(([name]) => !Object.hasOwn(headers, name)) === true) {
      this.#reports.add('headersDropped', this.clientId, headersText, topic);
    }
    return outcome;
  }

  /** The broker has published a message that was not for the gateway. */
  onPlainMessage({ topic, retain }: Pick<MessageFields, 'topic' | 'retain'>, code: number): void {
    if (code === codes.noSubscribers && !retain) this.#devices.reportUnwanted(topic);
  }

  onSubscribe(text: string, qos: Qos): void {
    const filter = this.#toOwn(text);
    if (filter.startsWith('$')) return this.#onSharedSubscribe(filter, qos);
    // Such a filter says nothing about commands, and `send` finds it in the session.
    if ((this.#devices.hasJson !== false || this.tenant !== undefined) && isAnswerFilter(filter)) return;
    const commands = this.#devices.findCommandsIn(filter);
    const wish = { filter: this.#root + (commands ?? filter), group: undefined };
    if (!this.#principal.allows('mqtt-subscribe', wish)) return;
    const mayOnlyWatch = commands !== undefined;
    if (this.#open()?.onSubscribe(filter, mayOnlyWatch) !== 'granted') return;
    (this.#filters ??= new SmallMap()).set(filter, { filter, isShared: false, qos, mayOnlyWatch });
  }

  /** The members of a group must not take a device from each other. So only a filter for the commands of many devices counts. */
  #onSharedSubscribe(text: string, qos: Qos): void {
    const wish = parseFilter(text);
    if (wish?.group === undefined || !this.#principal.allows('mqtt-subscribe', wish)) return;
    const filter = this.#toOwn(wish.filter);
    if (this.#open()?.onSharedSubscribe?.(filter) !== 'granted') return;
    (this.#filters ??= new SmallMap()).set(text, { filter, isShared: true, qos, mayOnlyWatch: true });
  }

  #findFilters(topic: string): readonly CommandFilter[] {
    return [...(this.#filters?.values() ?? [])].filter(({ filter }) => matchesFilter(filter, topic));
  }

  onUnsubscribe(text: string): void {
    const filter = this.#toOwn(text);
    if (this.#filters?.delete(filter) === true) this.#handlers?.onUnsubscribe(filter);
  }

  onPuback(packetId: number, code: number): void {
    this.#window?.onPuback(packetId, code);
  }

  /** The connection has ended. `code` is the reason code if the broker ended it. */
  end(code: number | undefined, hasLeft: boolean, will: MessageFields | undefined): void {
    this.#hasEnded = true;
    // Its will must not take a device over.
    for (const filter of this.#filters?.keys() ?? []) this.#handlers?.onUnsubscribe(filter);
    this.#filters = undefined;
    this.#window?.end();
    if (will !== undefined) void this.onMessage(will);
    if (!this.#isEndPostponed) this.#handlers?.onClosed(hasLeft ? 'left' : (ends.get(code) ?? 'protocol'));
  }

  /** Call it right before the broker ends the connection. The gateway hears of that only when the result is called. */
  postponeEnd(): (() => void) | undefined {
    const handlers = this.#handlers;
    this.#isEndPostponed = handlers !== undefined;
    return handlers && (() => handlers.onClosed('stopping'));
  }

  /** The gateway learns of a client when it first publishes or subscribes. */
  #open(): DeviceClientHandlers | undefined {
    if (this.#handlers === undefined) this.#devices.accept(this);
    return this.#handlers;
  }

  /** A shared subscription stays as it is. */
  #toOwn(text: string): string {
    return this.tenant !== undefined && text.startsWith(this.#root) ? text.slice(this.#root.length) : text;
  }

  #onOwnTopic(topic: string): void {
    const [product = '', id = '', kind] = topic.split('/', 3);
    const filter = this.#filters?.get(`${product}/${id}/#`);
    if (filter === undefined) return;
    filter.mayOnlyWatch = false;
    // An event alone does not show that the topics are those of a device.
    const isDevice = kind === 'report' || this.#hasGotCommand || this.#handlers?.isDevice?.({ product, id }) === true;
    if (!isDevice) return;
    this.#echoes ??= new Set();
    if (this.#echoes.size >= echoesMax || this.#echoes.has(topic)) return;
    if (this.#client.holding.keep(findEntryCost(topic))) this.#echoes.add(topic);
  }
}

const commandRules: CommandRules = {
  firstId: packetIdMax + 1,
  reusesIds: true,
  waitingMax: 128,
  texts: {
    full: 'the client does not acknowledge its commands',
    withdrawn: 'the command was not sent, because the client had too many in flight',
    unacknowledged: 'the client left before it acknowledged',
    unsent: 'the client left before the command was sent',
  },
  refusalToText: (code) => `the client refused the command with 0x${code.toString(16)}`,
};
const echoesMax = 1000;
const headersText = `an event has at most ${headersMax - 1} of them, in ${headersBytesMax} bytes`;
const noHeaders = Object.freeze({});
const closeCodes = {
  'not-authorized': codes.notAuthorized,
  overloaded: codes.quota,
  stopping: codes.stopping,
} as const;
const ends = new Map<number | undefined, ClientEnd>([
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

/** As many user properties as an event can carry, with space for the header that a rule adds, and for the publisher. */
function toHeaders(
  properties: readonly (readonly [string, string])[],
  publisher: string | undefined,
): Readonly<Record<string, string>> {
  let capacity = headersBytesMax - 64 - (publisher === undefined ? 0 : 16 + 3 * publisher.length);
  const kept = [...new Map(properties)].filter(([name, value]) => {
    const size = 3 * (name.length + value.length);
    if (name === '' || size > capacity) return false;
    capacity -= size;
    return true;
  });
  return Object.fromEntries(kept.slice(0, headersMax - (publisher === undefined ? 1 : 2)));
}
