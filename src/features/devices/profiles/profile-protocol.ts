/**
 * Runs a profile: a device protocol written in YAML. Each of its entries matches an MQTT topic such as
 * `tele/{device}/STATE`, and has CEL expressions that produce decoded items: reports, events, replies and online
 * states. The expressions are evaluated in a `Scope`, which holds the payload and the topic variables, such as
 * `{device}`.
 *
 * A child is a device behind a parent (`via`), such as a lamp behind a Zigbee bridge. A parent may publish a retained
 * list of its children, which brings them online.
 */
import type { TopicOwner } from '../../../cluster/access/topic-owners.ts';
import { isRecord } from '../../../config/field-errors.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { ClusterError, withoutCode } from '../../../base/errors.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import { toJson } from '../../../base/plain-json.ts';
import { bytesToText } from '../../../base/text.ts';
import { filtersOverlap, widestFilters } from '../../../io/mqtt/machine/topic-filter.ts';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceOrigin,
  DeviceProtocol,
  DeviceRef,
  EncodedCommand,
  RetainedWish,
  TransportMessage,
} from '../api/device.ts';
import { findUserDevice } from '../session/client-permissions.ts';
import { findTime } from '../models/device-time.ts';
import { ClientMemory } from '../protocols/client-memory.ts';
import { findJson, isName, nameLengthMax, payloadError, valueToPayload, withErrors } from '../protocols/payloads.ts';
import { type Expression, isMissingKey, type Scope } from './profile-expressions.ts';
import { profileToOwners } from './profile-owners.ts';
import type { Profile, TopicEntry } from './read-profile.ts';
import { toClusterName } from '../../../base/tenant-names.ts';

/**
 * Implements `DeviceProtocol` by interpreting a compiled profile. The first entry whose topic and condition match
 * decodes a message, or encodes a command.
 *
 * Most messages are decoded without state. The exceptions are the mutable fields below, which are all bounded. A
 * `ClientMemory` is a map for each client connection, and ends with it.
 */
export class ProfileProtocol implements DeviceProtocol {
  readonly name: string;
  readonly filters: readonly string[];
  readonly topics: readonly TopicOwner[];
  /** The products whose messages can carry their own timestamp. `*` stands for all. */
  readonly timedProducts: readonly string[];
  readonly #profile: Profile;
  /** The filters that devices may subscribe to: those of the command topics, and those in `ignore`. */
  readonly #grantedFilters: readonly string[];
  readonly #unknownTopic: DeviceFault;
  /**
   * For each device, the last values of the topic variables that its commands need. For example, a command topic may
   * contain `{application}`, which is known only from the topics that the device has published on.
   */
  readonly #topicVariables = new ClientMemory<Scope>();
  /** For each topic with a list of children, the devices that its last message has named. */
  readonly #listedDevices = new ClientMemory<ReadonlyMap<string, DeviceOrigin>>();
  /**
   * The topics whose retained messages are replayed when a parent comes online. Empty unless the profile has a list of
   * children. The topics with the state of a single child come before the lists, because a list alone would briefly
   * bring an offline child online.
   */
  readonly #childStateTopics: RetainedWish['topics'];
  /** The parents for which the retained messages of the children were already replayed. */
  readonly #replayedParents = new ClientMemory<true>();
  /**
   * Some devices repeat their last event in every status message. The expression `changed` of an entry extracts a
   * marker, such as a count of button presses, and an event is dropped if its marker is unchanged. This map has the
   * last marker by device and topic. It outlives connections, because a button may reconnect for each press.
   */
  readonly #lastEventMarkers = new BoundedMap<string, string>(100_000);

  constructor(profile: Profile) {
    this.name = profile.product ?? 'profile';
    this.filters = widestFilters(profile.topics.filter(({ isSkipped }) => !isSkipped).map(({ topic }) => topic.filter));
    this.topics = profileToOwners(profile);
    this.timedProducts = profile.topics
      .filter(({ time }) => time !== undefined)
      .map(({ topic }) => (topic.names.includes('product') ? '*' : (profile.product ?? '*')));
    this.#profile = profile;
    const childStateEntries = profile.topics.filter(
      ({ online, via, topic }) => online && (via ?? topic.names.includes('via')),
    );
    const childListEntries = childStateEntries.filter(({ retained }) => retained !== undefined);
    this.#childStateTopics =
      childListEntries.length === 0
        ? []
        : [...childStateEntries.filter(({ retained }) => !retained), ...childListEntries].map(({ topic }) => topic);
    this.#grantedFilters = [...profile.commands.map(({ topic }) => topic.filter), ...profile.ignore];
    this.#unknownTopic = {
      fault: 'topic-invalid',
      why: `no entry of ${this.name} fits; it reads ${this.filters.join(', ')}`,
    };
  }

  /** The protocols that the clients of tenants may use. A profile is always available to them. */
  get forTenants(): readonly DeviceProtocol[] {
    return [this];
  }

  decode(message: TransportMessage, client: DeviceClient): Decoded {
    let payloadScope: Scope | undefined;
    let matched: TopicEntry | undefined;
    try {
      for (const entry of this.#profile.topics) {
        const variables = entry.topic.match(message.topic);
        if (variables === undefined) continue;
        if (entry.isSkipped && entry.where === undefined) return [];
        matched = entry;
        payloadScope ??= readContent(message, client);
        const scope = { ...payloadScope };
        for (const name of entry.topic.names) scope[name] = variables[name];
        if (evaluateCondition(entry.where, scope)) {
          return entry.isSkipped ? [] : this.#decodeWithEntry(entry, scope, client, message);
        }
      }
      return this.#unknownTopic;
    } catch (error) {
      // An empty payload is how MQTT deletes a retained message, so it is no error if the expressions cannot read it.
      return message.payload.length === 0 && error instanceof ClusterError
        ? []
        : { ...toDeviceError(error), ...(matched && this.#findSender(matched, message.topic)) };
    }
  }

  /**
   * Returns the device that subscribes to its own commands with this filter. The subscription then brings it online.
   * The filter alone proves nothing: the topic of a group of devices has the same form, and monitoring programs
   * subscribe to commands too. So the user name or the client id must also match the device.
   */
  findCommandTarget(filter: string, client: DeviceClient): DeviceRef | undefined {
    // With `onlineForMs`, the state of a device follows its messages, and must not end with a connection.
    if (this.#profile.onlineForMs !== undefined) return undefined;
    // A client that also subscribes to what devices publish is a monitoring program, and not the device itself.
    return this.filters.some((readFilter) => filtersOverlap(readFilter, filter))
      ? undefined
      : this.#findSubscriber(filter, client);
  }

  /** Returns the device whose command topic the filter matches, if the client is that device. */
  #findSubscriber(filter: string, client: DeviceClient): DeviceRef | undefined {
    const { commands, rememberedVariables: remembered } = this.#profile;
    const login = findUserDevice(client);
    for (const { topic } of commands) {
      const variables = topic.names.includes('via') ? undefined : topic.matchFilter(filter);
      if (variables === undefined) continue;
      const { product = this.#profile.product, device: id = login?.id } = variables;
      if (!isName(product) || !isName(id)) continue;
      const name = `${product}/${id}`;
      const isItself = login === undefined ? [id, name].includes(client.clientId) : client.user === name;
      // The filter must give a value for each topic variable that a command needs to remember.
      const hasAllVariables = topic.names.every((variable) => variable in variables || !remembered.includes(variable));
      if (!isItself || !hasAllVariables || !client.allows({ product, id })) continue;
      if (remembered.length > 0) this.#remember(client, name, variables);
      return { product, id };
    }
    return undefined;
  }

  /**
   * Whether a filter belongs to this profile rather than another protocol: it overlaps a topic with a fixed first
   * level.
   */
  claimsFilter(filter: string): boolean {
    return [...this.#grantedFilters, ...this.filters].some(
      (profileFilter) => !/^[+#]/.test(profileFilter) && filtersOverlap(profileFilter, filter),
    );
  }

  grantsFilter(filter: string): boolean {
    // In MQTT, `#` does not match a leading `$`. The added leading level switches that rule off. Being lenient is safe,
    // because a grant alone delivers nothing, whereas a refusal can make a device disconnect.
    return this.#grantedFilters.some((granted) => filtersOverlap(`/${granted}`, `/${filter}`));
  }

  encode(
    { product, id: device }: DeviceRef,
    command: DeviceCommand,
    client?: DeviceClient,
  ): EncodedCommand | DeviceFault {
    const { id, name, input = null, via, knownTopic } = command;
    const scope = {
      ...(knownTopic !== undefined && this.#extractVariables(knownTopic)),
      ...this.#topicVariables.find(client, `${product}/${device}`),
      product,
      device,
      via: via?.id ?? null,
      id,
      name,
      input,
    };
    try {
      const entry = this.#profile.commands.find(({ where }) => evaluateCondition(where, scope));
      if (entry === undefined) {
        return { fault: 'topic-invalid', why: `${this.name} has no command ${describeGiven(name)} with this input` };
      }
      const { qos, reply, timeoutMs } = entry;
      const payload = valueToPayload(entry.payload(scope));
      return 'fault' in payload
        ? payload
        : { topic: entry.topic.write(scope), payload, qos, headers: {}, reply, timeoutMs };
    } catch (error) {
      return toDeviceError(error);
    }
  }

  /** Extracts the topic variables from a topic that the device has used. Earlier entries take precedence. */
  #extractVariables(topic: string): Scope {
    return Object.fromEntries(
      this.#profile.topics.toReversed().flatMap((entry) => Object.entries(entry.topic.match(topic) ?? {})),
    );
  }

  /**
   * Decodes a message with its matching entry. If the entry has `each`, that expression returns an array, and the entry
   * is applied to every element. An element that fails does not affect the others.
   */
  #decodeWithEntry(entry: TopicEntry, scope: Scope, client: DeviceClient, message: TransportMessage): Decoded {
    if (entry.payload !== undefined) scope['payload'] = entry.payload(scope);
    if (entry.each === undefined) return this.#decodeOne(entry, scope, client, message);
    const elements = entry.each(scope);
    if (!Array.isArray(elements) || elements.length > elementsMax) {
      throw typeError('each', `a list of up to ${elementsMax} items`, elements);
    }
    const errors: string[] = [];
    const decoded = elements.flatMap((element: unknown, index) => {
      scope['item'] = element;
      try {
        return this.#decodeOne(entry, scope, client, message);
      } catch (error) {
        errors.push(`item ${index + 1} of ${elements.length}: ${toDeviceError(error).why}`);
        return [];
      }
    });
    // An entry with `each`, `retained` and `online` reads a list of children. A preview decodes a message only to find
    // its device, so it must not replace the remembered list.
    const isChildList = entry.retained !== undefined && entry.online !== undefined && message.isPreview !== true;
    if (isChildList) decoded.push(...this.#findRemoved(decoded, client, message.topic, errors.length === 0));
    return errors.length === 0 ? decoded : withErrors(decoded, errors, this.#findSender(entry, message.topic));
  }

  /**
   * Returns `offline` items for the devices that a list of children no longer names, since each list replaces the
   * previous one. If an element was unreadable (`isComplete` is false), nothing is removed, because that element could
   * be any of the missing devices.
   */
  #findRemoved(
    items: readonly DecodedItem[],
    client: DeviceClient,
    topic: string,
    isComplete: boolean,
  ): readonly DecodedItem[] {
    const before = [...(this.#listedDevices.find(client, topic) ?? [])];
    const listed = new Map<string, DeviceOrigin>(isComplete ? [] : before.slice(-elementsMax));
    for (const item of items) {
      if ((item.kind !== 'online' && item.kind !== 'offline') || item.retainedAs === undefined) continue;
      listed.set(`${item.device.product}/${item.device.id}`, { device: item.device, via: item.via });
    }
    const removed = isComplete ? before.filter(([name]) => !listed.has(name)) : [];
    this.#listedDevices.set(client, topic, listed);
    return removed.map(([, { device, via }]) => ({ kind: 'offline', device, via, retainedAs: topic, isRemoved: true }));
  }

  #decodeOne(entry: TopicEntry, scope: Scope, client: DeviceClient, message: TransportMessage): DecodedItem[] {
    const missingKeyErrors: ClusterError[] = [];
    const origin = this.#originOf(entry, scope, client, missingKeyErrors);
    const isRetained = entry.retained !== undefined && evaluateCondition(entry.retained, scope);
    const items = readItems(
      entry,
      scope,
      isRetained ? { ...origin, retainedAs: message.topic } : origin,
      missingKeyErrors,
    );
    if (missingKeyErrors[0] !== undefined) {
      const why = `${withoutCode(missingKeyErrors[0].message)}; write a field that may be missing as in value.?name`;
      items.push({ kind: 'unreadable', ...origin, why });
    }
    if (this.#childStateTopics.length > 0 && message.isRetained !== true) this.#replayChildren(items[0], client);
    const eventMarker = entry.changed?.(scope) ?? null;
    if (eventMarker === null || message.isPreview === true || !client.allows(origin.device)) return items;
    const key = toClusterName(
      client.tenant,
      `${origin.device.product}/${origin.device.id} ${message.topic.slice(0, 256)}`,
    );
    const [last, next] = [this.#lastEventMarkers.get(key), toJson(eventMarker).slice(0, 256)];
    // A retained message can be older than the last live one, so it must not overwrite a known marker.
    if (message.isRetained !== true || last === undefined) this.#lastEventMarkers.set(key, next);
    return last === next ? items.filter(({ kind }) => kind !== 'event') : items;
  }

  /**
   * Replays the retained states of children when their parent comes online, because a parent that reconnects does not
   * resend its list.
   */
  #replayChildren(item: DecodedItem | undefined, client: DeviceClient): void {
    if (item?.kind !== 'online' || item.via !== undefined || !client.allows(item.device)) return;
    const name = `${item.device.product}/${item.device.id}`;
    if (this.#replayedParents.find(client, name) === true) return;
    this.#replayedParents.set(client, name, true);
    client.replayRetained?.({ topics: this.#childStateTopics, parent: item.device });
  }

  /** Stores the topic variables that commands need. They are merged, because they can come from different topics. */
  #remember(client: DeviceClient, device: string, scope: Scope): void {
    const variables = this.#topicVariables.find(client, device) ?? {};
    for (const name of this.#profile.rememberedVariables) if (isName(scope[name])) variables[name] = scope[name];
    this.#topicVariables.set(client, device, variables);
  }

  /**
   * Finds the device to which a decoding error is attributed: the one that the topic names, or else the parent that it
   * names. `deviceId` and `viaId` are templates such as `{device}`, or `*` if the topic does not determine the id.
   */
  #findSender({ topic: template, deviceId, viaId }: TopicEntry, topic: string): Pick<DeviceFault, 'sender'> {
    const variables = template.match(topic) ?? {};
    const deviceProduct = variables['product'] ?? this.#profile.product;
    const topicNamesDevice = deviceId !== '*';
    const [product, idTemplate = '*'] = topicNamesDevice
      ? [deviceProduct, deviceId]
      : [this.#profile.viaProduct ?? deviceProduct, viaId];
    const id = idTemplate.replaceAll(/\{(\w+)\}/g, (_all, name: string) => variables[name] ?? '');
    return idTemplate !== '*' && isName(product) && isName(id) ? { sender: { product, id } } : {};
  }

  #originOf(entry: TopicEntry, scope: Scope, client: DeviceClient, missing: ClusterError[]): DeviceOrigin {
    const { onlineForMs, rememberedVariables: remembered, viaProduct } = this.#profile;
    const product = toName('product', scope['product'] ?? this.#profile.product);
    const id = toName('device', entry.device === undefined ? scope['device'] : entry.device(scope));
    const via = entry.via?.(scope) ?? scope['via'];
    if (remembered.length > 0) this.#remember(client, `${product}/${id}`, scope);
    return {
      device: { product, id },
      via: via === undefined ? undefined : { product: viaProduct ?? product, id: toName('via', via) },
      timeMs: toTime(runOptional(entry.time, scope, missing) ?? undefined),
      onlineForMs,
    };
  }
}

const elementsMax = 1000;

function readContent({ topic, payload, headers }: TransportMessage, { clientId }: DeviceClient): Scope {
  const text = bytesToText(payload);
  return { value: findJson(text) ?? text, text, payload, topic, headers, clientId };
}

/** Evaluates an expression. If a key is missing from the payload, appends the error to `missing` and returns `null`. */
function runOptional(expression: Expression | undefined, scope: Scope, missing: ClusterError[]): unknown {
  try {
    return expression?.(scope, missing) ?? null;
  } catch (error) {
    if (!isMissingKey(error)) throw error;
    missing.push(error);
    return null;
  }
}

function readItems(entry: TopicEntry, scope: Scope, origin: DeviceOrigin, missing: ClusterError[]): DecodedItem[] {
  const items: DecodedItem[] = [];
  const isOnline = entry.online && evaluateCondition(entry.online, scope);
  if (isOnline === false) return [{ kind: 'offline', ...origin }];
  if (isOnline === true) items.push({ kind: 'online', ...origin });
  // In an array, an element may lack the keys of the report. That is logged, and the element's event or reply is still
  // read.
  const properties =
    entry.each === undefined ? (entry.report?.(scope, missing) ?? null) : runOptional(entry.report, scope, missing);
  if (isRecord(properties)) {
    const report = { kind: 'report', ...origin, properties } as const;
    items.push(
      entry.partial !== undefined && evaluateCondition(entry.partial, scope) ? { ...report, partial: true } : report,
    );
  } else if (properties !== null) throw typeError('report', 'an object of properties', properties);
  const event = entry.event?.(scope) ?? '';
  if (event !== '') {
    items.push({
      kind: 'event',
      ...origin,
      event: toName('event', event),
      data: evaluateOrPayload(entry.data, scope, missing),
    });
  }
  const reply = findReply(entry, scope, origin);
  if (reply !== undefined) items.push(reply);
  return items;
}

function findReply(entry: TopicEntry, scope: Scope, origin: DeviceOrigin): DecodedItem | undefined {
  // `null` means that the message is no reply, and `undefined` that it replies to the next command, without an id.
  const id = entry.reply === undefined ? null : entry.reply(scope);
  if (id === null) return undefined;
  const error = entry.error?.(scope) ?? false;
  const success = error === false || error === '' || error === 0;
  const commandId = id === undefined ? undefined : toName('reply', id);
  const output = success ? evaluateOrPayload(entry.output, scope) : error;
  return { kind: 'reply', ...origin, commandId, success, output, ...(entry.more?.(scope) === true && { more: true }) };
}

/** Evaluates an optional expression. Its default is the current element of `each`, or else the parsed payload. */
function evaluateOrPayload(expression: Expression | undefined, scope: Scope, missing?: ClusterError[]): unknown {
  return expression === undefined ? (scope['item'] ?? scope['value']) : expression(scope, missing);
}

/** Evaluates a condition. A missing one is true. */
function evaluateCondition(condition: Expression | undefined, scope: Scope): boolean {
  const result = condition === undefined || condition(scope);
  if (typeof result !== 'boolean') throw typeError('a condition', 'true or false', result);
  return result;
}

function toName(field: string, value: unknown): string {
  const name = Number.isSafeInteger(value) ? String(value) : value;
  if (!isName(name)) throw typeError(field, `a string of 1 to ${nameLengthMax} characters`, value);
  return name;
}

function toTime(value: unknown): number | undefined {
  if (value === undefined) return undefined;
  const time = findTime(value);
  if (time === undefined) throw typeError('time', 'milliseconds or a timestamp()', value);
  return time;
}

function typeError(field: string, what: string, value: unknown): ClusterError {
  return new ClusterError('protocol', `${field} must give ${what}, not ${describeGiven(value)}`);
}

function toDeviceError(error: unknown): DeviceFault {
  if (!(error instanceof ClusterError)) throw error;
  return payloadError(withoutCode(error.message));
}
