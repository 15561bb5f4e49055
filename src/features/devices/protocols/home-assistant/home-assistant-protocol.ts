/**
 * Home Assistant devices describe themselves in discovery messages (announcements) on `homeassistant/…/config`. Each
 * announces one or more entities. An entity is one function of a device, such as a sensor or a switch, with its topics
 * and the templates for their payloads.
 */
import type { TopicOwner } from '../../../../cluster/access/topic-owners.ts';
import { isRecord } from '../../../../config/field-errors.ts';
import { ClusterError, withoutCode } from '../../../../base/errors.ts';
import { describeGiven } from '../../../../base/option-checks.ts';
import { bytesToText, textToBytes } from '../../../../base/text.ts';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceProtocol,
  DeviceRef,
  EncodedCommand,
  RetainedWish,
  TransportMessage,
} from '../../api/device.ts';
import { findJson, payloadError, valueToPayload } from '../payloads.ts';
import { AnnouncedDevice } from './announced-device.ts';
import { type Binding, type Discovery, readDiscovery } from './discovery.ts';
import { type LastPayload, LastPayloads } from './last-payloads.ts';
import { StateReading } from './state-reading.ts';

/** A parsed discovery message, with its raw payload and the connection on which it arrived. */
interface Announcement extends Discovery {
  readonly text: string;
  readonly connection: number;
}

/**
 * The protocol of devices that announce their topics through Home Assistant's MQTT discovery. Each entity becomes a
 * property, and also a command if it can be set.
 *
 * A discovery message creates bindings, which map a topic to an entity of a device. `#announcements`,
 * `#bindingsByTopic` and `#devices` index the same bindings, and change only in `#add` and `#remove`. The state is
 * local to this instance, so one node must receive all messages (`needsAllMessages`).
 *
 * A state can arrive before its announcement. The last payload of each topic is therefore cached, and decoded when the
 * entity is announced. If a client that has announced nothing sends on an unknown topic, the protocol requests the
 * retained discovery messages.
 *
 * A client can change and update only the devices that it is authorized for, whatever topics are announced.
 */
export class HomeAssistantProtocol implements DeviceProtocol {
  readonly name: string = product;
  readonly needsAllMessages = true;
  /** A device can announce any topic. */
  readonly filters: readonly string[] = ['#'];
  readonly topics: readonly TopicOwner[];
  readonly #clock: { wallMs(): number };
  readonly #prefix: string;
  readonly #statusTopic: string;
  /**
   * The discovery messages, by topic after the prefix. They outlive connections, because many devices announce
   * themselves only once.
   */
  readonly #announcements = new Map<string, Announcement & { readonly bytes: number }>();
  readonly #bindingsByTopic = new Map<string, Set<Binding>>();
  readonly #devices = new Map<string, AnnouncedDevice>();
  readonly #payloads = new LastPayloads();
  /** Clients that have subscribed to the status topic, and announce themselves when they receive `online` on it. */
  readonly #statusSubscribers = new WeakSet<DeviceClient>();
  /** The filters with which retained discovery messages are requested from the broker. */
  readonly #discoveryReplayRequest: RetainedWish;
  /** Clients that have announced something, or for which the retained announcements were requested. */
  readonly #clientsWithDiscovery = new WeakSet<DeviceClient>();
  /** Estimated memory of `#announcements`, at most `announcedBytesMax`. */
  #announcementBytes = 0;
  /** Cached result of `listAnnounced`. Cleared whenever an announcement changes. */
  #owners: readonly TopicOwner[] | undefined;

  constructor(clock: { wallMs(): number }, prefix = 'homeassistant') {
    this.#clock = clock;
    this.#prefix = `${prefix}/`;
    this.#statusTopic = `${prefix}/status`;
    // These are the topic permissions. A device may publish its own discovery messages, in which `{id}` is its id. The
    // topics that it announces are not added, because it could announce the topic of another device.
    const device = `${product}/*`;
    this.topics = [
      { topic: `${prefix}/+/{id}/+/config`, device, senders: [`${product}/{id}`] },
      { topic: `${prefix}/+/{id}/config`, device, senders: [`${product}/{id}`] },
      { topic: `${prefix}/#`, device },
    ];
    const filters = [`${prefix}/+/+/config`, `${prefix}/+/+/+/config`];
    this.#discoveryReplayRequest = { topics: filters.map((filter) => ({ filter, match: () => true })) };
  }

  /** Lists each announced topic with the device that it belongs to, or `*` if several devices use it. */
  readonly listAnnounced = (): readonly TopicOwner[] =>
    (this.#owners ??= Array.from(this.#bindingsByTopic, ([topic, bindings]) => {
      const ids = new Set(Array.from(bindings, ({ device }) => device));
      const [id] = ids.size === 1 ? ids : ['*'];
      return { topic, device: `${product}/${id}`, isAnnounced: true };
    }));

  decode(message: TransportMessage, client: DeviceClient): Decoded {
    const { topic, isRetained = false } = message;
    const subtopic = topic.startsWith(this.#prefix) ? topic.slice(this.#prefix.length) : '';
    if (/^(?:[^/]{1,128}\/){2,3}config$/.test(subtopic)) return this.#decodeAnnouncement(subtopic, message, client);
    const bindings = this.#bindingsByTopic.get(topic);
    // Ignore a retained message if a live one has arrived on the topic, because the retained one can be older. Only
    // live payloads have `arrivedMs`.
    if (isRetained && this.#payloads.find(client, topic)?.arrivedMs !== undefined) return bindings ? [] : unknownTopic;
    const last = this.#cachePayload(
      message,
      client,
      bindings !== undefined || isRetained ? payloadBytesMax : unannouncedPayloadBytesMax,
    );
    if (bindings !== undefined) return this.#decodeState(bindings, last, client);
    // The topic is unknown, but the device may have announced it before this node started, or at another node. So ask
    // the broker once per client to replay the retained announcements.
    if (!this.#clientsWithDiscovery.has(client)) client.replayRetained?.(this.#discoveryReplayRequest);
    this.#clientsWithDiscovery.add(client);
    if (!this.#statusSubscribers.delete(client)) return unknownTopic;
    // Send Home Assistant's birth message, which makes the client announce its entities again.
    return { kind: 'send', message: { topic: this.#statusTopic, payload: textToBytes('online'), qos: 0, headers: {} } };
  }

  findCommandTarget(): undefined {
    return undefined;
  }

  /** Grants every filter, because a device may subscribe to its command topics before it announces them. */
  grantsFilter(filter: string, client: DeviceClient): boolean {
    if (filter === this.#statusTopic) this.#statusSubscribers.add(client);
    return true;
  }

  encode({ id }: DeviceRef, command: DeviceCommand): EncodedCommand | DeviceFault {
    const isWrite = command.name === 'write' && isRecord(command.input);
    const [assignment, ...others] = Object.entries(isWrite ? command.input : { [command.name]: command.input });
    if (assignment === undefined || others.length > 0) return payloadError('write sets one entity at a time');
    const device = this.#devices.get(id) ?? new AnnouncedDevice();
    const commands = [...device.bindings].filter(({ kind }) => kind === 'command');
    const binding = commands.findLast((one) => device.nameOf(one) === assignment[0]);
    if (binding === undefined) {
      const names = commands
        .slice(0, 20)
        .map((one) => device.nameOf(one))
        .join(', ');
      return {
        fault: 'topic-invalid',
        why: `${id} has no command ${describeGiven(assignment[0])}; it has ${names || 'none'}`,
      };
    }
    try {
      const payload = valueToPayload(binding.convert({ value: assignment[1], nowMs: this.#clock.wallMs() }));
      return 'fault' in payload ? payload : { topic: binding.topic, payload, qos: 1, headers: {}, reply: 'none' };
    } catch (error) {
      if (!(error instanceof ClusterError)) throw error;
      return payloadError(`${assignment[0]}: ${withoutCode(error.message)}`);
    }
  }

  /** Caches the payload as the last one of its topic. Returns `undefined` for a payload above `bytesMax`. */
  #cachePayload(
    { topic, payload, isRetained }: TransportMessage,
    client: DeviceClient,
    bytesMax: number,
  ): LastPayload | undefined {
    const arrivedMs = isRetained === true ? undefined : this.#clock.wallMs();
    const connection = this.#payloads.connectionIdOf(client);
    const last = payload.length > bytesMax ? undefined : { text: bytesToText(payload), connection, arrivedMs };
    if (topic.length <= 256) this.#payloads.set(client, topic, payload.length === 0 ? undefined : last);
    return last;
  }

  /** Handles a discovery message. `subtopic` is its topic after the prefix. */
  #decodeAnnouncement(
    subtopic: string,
    { payload, isRetained = false }: TransportMessage,
    client: DeviceClient,
  ): Decoded {
    const text = payload.length > payloadBytesMax ? undefined : bytesToText(payload);
    const [before, connection] = [this.#announcements.get(subtopic), this.#payloads.connectionIdOf(client)];
    // Ignore a duplicate. A listener that connects to an external broker may fetch the retained messages a second time,
    // in case the broker has dropped some.
    if (isRetained && before?.connection === connection && before.text === text) return [];
    const config = text === '' ? {} : findJson(text ?? '');
    if (text === undefined || !isRecord(config)) {
      return payloadError('a discovery message is a JSON object of up to 64 KiB');
    }
    const next =
      text === '' ? undefined : { ...readDiscovery(subtopic.split('/').slice(0, -1), config), text, connection };
    return this.#replace(subtopic, next, client, before === undefined && !isRetained);
  }

  /**
   * Replaces the announcement on a topic, or removes it if `next` is undefined. `isNew` means that the topic had no
   * announcement and the message is not retained.
   */
  #replace(subtopic: string, next: Announcement | undefined, client: DeviceClient, isNew: boolean): Decoded {
    const before = this.#announcements.get(subtopic);
    if ([before, next].some((one) => one !== undefined && !client.allows(toRef(one.device)))) {
      return payloadError('the client may not speak for the device of this discovery message');
    }
    this.#statusSubscribers.delete(client);
    this.#clientsWithDiscovery.add(client);
    this.#owners = undefined;
    this.#remove(subtopic);
    if (next === undefined) {
      // The device goes offline when its last entity is removed.
      const isLast = before !== undefined && !this.#devices.has(before.device);
      return isLast ? { kind: 'offline', device: toRef(before.device) } : [];
    }
    const refusal = this.#add(subtopic, next);
    if (refusal !== undefined) return payloadError(refusal);
    const items = this.#decodeCachedStates(next, client, isNew);
    const errorSummary = next.faults.slice(0, 3).join('; ');
    return errorSummary === ''
      ? items
      : [...items, { kind: 'unreadable', device: toRef(next.device), why: errorSummary }];
  }

  /** Indexes a discovery message. Returns the reason if there is no capacity. */
  #add(subtopic: string, discovery: Announcement): string | undefined {
    const { bindings, device: id } = discovery;
    const device = this.#devices.get(id) ?? new AnnouncedDevice();
    // 500 bytes is the estimated overhead of the entry and of each binding.
    const bytes = discovery.text.length + 500 * (bindings.length + 1);
    if (this.#announcementBytes + bytes > announcedBytesMax) {
      return 'the discovery messages take more than 64 MiB; remove old ones';
    }
    if (device.bindings.size + bindings.length > bindingsMax) return `${id} announces more than ${bindingsMax} topics`;
    this.#announcementBytes += bytes;
    this.#announcements.set(subtopic, { ...discovery, bytes });
    for (const binding of bindings) {
      this.#bindingsByTopic.set(
        binding.topic,
        (this.#bindingsByTopic.get(binding.topic) ?? new Set<Binding>()).add(binding),
      );
      this.#devices.set(id, device);
      device.add(binding);
    }
    return undefined;
  }

  #remove(subtopic: string): void {
    const { bindings = [], bytes = 0 } = this.#announcements.get(subtopic) ?? {};
    this.#announcements.delete(subtopic);
    this.#announcementBytes -= bytes;
    for (const binding of bindings) {
      const [topicBindings, device] = [this.#bindingsByTopic.get(binding.topic), this.#devices.get(binding.device)];
      topicBindings?.delete(binding);
      device?.delete(binding);
      if (topicBindings?.size === 0) this.#bindingsByTopic.delete(binding.topic);
      if (device?.bindings.size === 0) this.#devices.delete(binding.device);
    }
  }

  /**
   * Decodes the cached states that arrived before their announcement. A state counts as a live update only if it is
   * younger than `recentMs` and the entity is new, and otherwise as a retained one. Events are never replayed.
   *
   * A `StateReading` collects the values of several bindings, and turns them into items for the gateway. Its second
   * argument says whether they are live.
   */
  #decodeCachedStates(
    { device: id, bindings }: Discovery,
    client: DeviceClient,
    isNew: boolean,
  ): readonly DecodedItem[] {
    const device = this.#devices.get(id);
    if (device === undefined) return [];
    const nowMs = this.#clock.wallMs();
    const retainedReading = new StateReading(this.#devices, false, nowMs);
    const liveReading = new StateReading(this.#devices, true, nowMs);
    const sharedObjectIds = new Set(bindings.map(({ entity }) => entity).filter((entity) => device.isShared(entity)));
    // A new entity can take the property name of another one with the same object id. When a switch `power` is
    // announced, the sensor `power` becomes `power_sensor`. So clear the properties of all such entities, and read
    // their values again under the new names.
    const renamedBindings =
      sharedObjectIds.size === 0 ? [] : [...device.bindings].filter(({ entity }) => sharedObjectIds.has(entity));
    for (const binding of renamedBindings) if (binding.kind === 'property') retainedReading.clear(binding);
    for (const binding of new Set([...renamedBindings, ...bindings])) {
      const last = binding.kind === 'event' ? undefined : this.#payloads.find(client, binding.topic);
      const isRecent = isNew && nowMs - (last?.arrivedMs ?? -Infinity) < recentMs;
      if (last !== undefined) (isRecent ? liveReading : retainedReading).read(binding, last);
    }
    return [...retainedReading.toItems(product), ...liveReading.toItems(product)];
  }

  #decodeState(bindings: ReadonlySet<Binding>, payload: LastPayload | undefined, client: DeviceClient): Decoded {
    if (payload === undefined || payload.text.length * bindings.size > 64 * payloadBytesMax) {
      return payloadError('a state has up to 64 KiB, and up to 4 MiB for all entities that read it');
    }
    const reading = new StateReading(this.#devices, payload.arrivedMs !== undefined, this.#clock.wallMs());
    // Skip devices that this client may not send for, so that announcing another client's topic reveals nothing.
    for (const binding of bindings) if (client.allows(toRef(binding.device))) reading.read(binding, payload);
    return reading.toItems(product);
  }
}

const product = 'homeassistant';
const payloadBytesMax = 64 * 1024;
/**
 * Max cached size of a live message on a topic that nobody has announced. Most such messages belong to other programs.
 */
const unannouncedPayloadBytesMax = 4096;
const recentMs = 10_000;
const announcedBytesMax = 64 * 1024 * 1024;
const bindingsMax = 2000;
const unknownTopic: DeviceFault = { fault: 'topic-invalid', why: 'no discovery message has announced this topic' };

function toRef(id: string): DeviceRef {
  return { product, id };
}
