/**
 * Works out which device an MQTT topic belongs to, for device protocols that have their own topic layout. A protocol
 * declares templates such as `{ topic: 'tele/{device}/#', device: 'meter/{device}' }`, by which `tele/m1/state` belongs
 * to `meter/m1`. The broker derives from them what a device may publish and read, and the `devices` permission which
 * topics an account may see.
 *
 * A *sender* is a device that may publish on a topic. A *parent* is a device that carries the messages of another one,
 * its *child*.
 */
import { Listeners } from '../../base/listeners.ts';
import { filtersOverlap, matchesFilter } from '../../io/mqtt/machine/topic-filter.ts';
import { jsonTopicOwners } from './device-topics.ts';

/**
 * Says which device some MQTT topics belong to. The permissions of a device with a password, and the `devices`
 * permission of an account, follow from it.
 */
export interface TopicOwner {
  /** `{name}` is one level, `{name...}` one or more; `+` and `#` are as in MQTT. */
  readonly topic: string;
  /**
   * `product/id` with names from the topic, as in `meter/{device}`. `meter/*` or `*` if the topic does not say which
   * device it is.
   */
  readonly device: string;
  /** The devices that may publish there, in the same form. @defaultValue the device, if the topic names one */
  readonly senders?: readonly string[] | undefined;
  /** @internal The product whose devices may send there for a child, if the directory names them as its parent. */
  readonly parentProduct?: string | undefined;
  /** @internal A device has announced this topic, which is not a template. It limits the permission `devices`, and grants no permission. */
  readonly isAnnounced?: boolean | undefined;
  /** @internal Tenants cannot use its protocol, so for them it is an ordinary topic. */
  readonly isOfOperator?: boolean | undefined;
}

/** A `TopicOwner` with its templates compiled. */
interface CompiledOwner {
  readonly owner: TopicOwner;
  readonly filter: string;
  readonly pattern: RegExp;
  readonly senders: readonly DeviceTemplate[];
  readonly device: DeviceTemplate;
}

/** The values of the `{name}` placeholders in a topic. */
type Placeholders = Readonly<Record<string, string | undefined>>;

/** The result of looking up one topic. */
interface TopicMatch {
  readonly topic: string;
  readonly entry: CompiledOwner | undefined;
  readonly placeholders: Placeholders;
  readonly device: string | undefined;
}

/**
 * Maps the MQTT topics of one device protocol to devices, and decides which devices may publish and read them. Each of
 * its entries is one `TopicOwner` that the protocol has declared, and the first entry that matches a topic decides.
 */
export class TopicOwners {
  readonly #entries: readonly CompiledOwner[];
  /**
   * The device of each topic that a device has announced at run time. There can be many thousands, so they are looked
   * up exactly instead of by pattern.
   */
  readonly #announced = new Map<string, string>();
  /** Cache of the last lookup, because a message for many subscribers is checked once for each of them. */
  #last: TopicMatch | undefined;

  constructor(owners: readonly TopicOwner[]) {
    for (const { topic, device, isAnnounced } of owners) {
      // `product/*` is stored as `product/`, the form in which `findDevice` returns an unknown id.
      if (isAnnounced === true) this.#announced.set(topic, device.replace(/^([^/]*\/)\*$/, '$1'));
    }
    const declared = owners.filter(({ isAnnounced }) => isAnnounced !== true);
    this.#entries = declared.map((owner) => {
      const device = new DeviceTemplate(owner.device);
      const senders = owner.senders?.map((one) => new DeviceTemplate(one)) ?? (device.isSingleDevice ? [device] : []);
      return { owner, device, senders, filter: templateToFilter(owner.topic), pattern: templateToPattern(owner.topic) };
    });
  }

  /**
   * @internal Returns the topics that apply inside a tenant, with those of the JSON protocol first. Returns `undefined`
   * if tenants can use none of this protocol's topics.
   */
  forTenants(): TopicOwners | undefined {
    const owners = this.#entries.map(({ owner }) => owner).filter(({ isOfOperator }) => isOfOperator !== true);
    return owners.length === 0 ? undefined : new TopicOwners([...jsonTopicOwners, ...owners]);
  }

  /**
   * Returns the `product/id` of a topic. The id, or both parts, are empty if the topic does not name them. Returns
   * `undefined` if the topic is not part of this protocol.
   */
  findDevice(topic: string): string | undefined {
    return this.#find(topic).device ?? this.#announced.get(topic);
  }

  /**
   * Checks whether a topic clearly belongs to this protocol: the matching entry names a single device and begins with a
   * fixed level. A broader entry may match unrelated topics by chance.
   */
  claims(topic: string): boolean {
    const { entry } = this.#find(topic);
    return entry?.device.isSingleDevice === true && !/^[+#]/.test(entry.filter);
  }

  /**
   * Checks whether a topic is shared by several devices, and at least one of the caller's devices may publish on it.
   * `has` says whether a device is one of the caller's. If the senders are given by a wildcard, such as `meter/*`, the
   * result is true without calling `has`.
   */
  isSharedWith(has: (device: string) => boolean, topic: string): boolean {
    const { entry, placeholders: names } = this.#find(topic);
    return (
      entry?.device.isSingleDevice === false &&
      entry.senders.some((one) => !one.isSingleDevice || has(one.render(names)))
    );
  }

  /**
   * Returns the child for which `parent` publishes on this topic, or `undefined`. That is the topic's device, if the
   * entry accepts parents of this product, and `parent` may not publish there in its own right.
   */
  findChild(parent: string, topic: string): string | undefined {
    const { entry, device } = this.#find(topic);
    return entry !== undefined && acceptsParent(entry, parent) && !this.mayPublish(parent, topic) ? device : undefined;
  }

  /** Checks whether `findChild` can return a child for this device. */
  mayBeParent(device: string): boolean {
    return this.#entries.some((entry) => acceptsParent(entry, device));
  }

  /** Like `findDevice`, for all topics of a filter. */
  listDevices(filter: string): readonly string[] {
    const devices: string[] = [];
    for (const [topic, device] of this.#announced) if (matchesFilter(filter, topic)) devices.push(device);
    for (const entry of this.#entries) {
      if (!filtersOverlap(entry.filter, filter)) continue;
      const found = entry.pattern.exec(filter);
      // A placeholder that the filter covers with a wildcard stays unknown.
      const names = Object.entries(found?.groups ?? {}).filter(([, value]) => !/[+#]/.test(value));
      devices.push(entry.device.render(Object.fromEntries(names)));
      // This entry matches every topic of the filter, so no later entry can apply.
      if (found !== null && matchesFilter(entry.filter, filter)) break;
    }
    return devices;
  }

  /** Checks whether some entry names this specific device as a sender. */
  hasSender(device: string): boolean {
    return this.#entries.some(({ senders }) =>
      senders.some((one) => one.isSingleDevice && one.match(device) !== undefined),
    );
  }

  mayPublish(device: string, topic: string): boolean {
    const { entry, placeholders: names } = this.#find(topic);
    return entry?.senders.some((one) => one.has(device, names)) === true;
  }

  /**
   * A device may read only topics that name it, because a topic shared by all devices carries the messages of others.
   */
  mayRead(device: string, topic: string): boolean {
    const { entry, placeholders: names } = this.#find(topic);
    const isReader = (one: DeviceTemplate): boolean => one.isSingleDevice && one.has(device, names);
    return entry !== undefined && (isReader(entry.device) || entry.senders.some(isReader));
  }

  /**
   * Checks whether a filter matches some topic that may be meant for the device. `mayRead` then filters out the other
   * topics.
   */
  maySubscribe(device: string, filter: string): boolean {
    if (/^[+#]/.test(filter)) return false;
    if (this.#entries.some((entry) => acceptsParent(entry, device) && filtersOverlap(entry.filter, filter))) {
      return true;
    }
    return this.#entries.some((entry) =>
      [entry.device, ...entry.senders].some((one) => {
        const names = one.match(device);
        return names !== undefined && filtersOverlap(templateToFilter(fillTemplate(entry.owner.topic, names)), filter);
      }),
    );
  }

  #find(topic: string): TopicMatch {
    if (this.#last?.topic === topic) return this.#last;
    const entry = this.#entries.find(({ pattern }) => pattern.test(topic));
    const names = entry?.pattern.exec(topic)?.groups ?? {};
    this.#last = { topic, entry, placeholders: names, device: entry?.device.render(names) };
    return this.#last;
  }
}

function acceptsParent({ owner: { parentProduct }, device }: CompiledOwner, parent: string): boolean {
  return (
    parentProduct !== undefined &&
    device.isSingleDevice &&
    (parentProduct === '*' || parent.startsWith(`${parentProduct}/`))
  );
}

/**
 * The topics of the device protocols that the cluster's brokers support. A change affects what accounts may access, but
 * does not revoke their logins. So code that caches an access decision MUST listen to `changed`.
 */
export class ClusterTopics {
  readonly changed: Listeners<void> = new Listeners();
  /** @internal Like `protocols`, for the accounts of tenants with `deviceProtocols`. */
  readonly ofTenants: { protocols: readonly TopicOwners[] } = { protocols: [] };
  #protocols: readonly TopicOwners[] = [];

  get protocols(): readonly TopicOwners[] {
    return this.#protocols;
  }

  set(protocols: readonly TopicOwners[]): void {
    this.#protocols = protocols;
    this.ofTenants.protocols = protocols.flatMap((protocol) => protocol.forTenants() ?? []);
    this.changed.tell();
  }
}

/** A template for `product/id`, with placeholders that are filled from a topic. */
class DeviceTemplate {
  /** True if the template has no `*`, and so names a single device. */
  readonly isSingleDevice: boolean;
  readonly #parts: readonly [product: string, id: string];
  readonly #placeholderNames: readonly string[];
  readonly #pattern: RegExp;

  constructor(text: string) {
    const [product = '*', id = '*'] = text.split(/\/(.*)/s);
    this.isSingleDevice = product !== '*' && id !== '*';
    this.#parts = [product, id];
    this.#placeholderNames = Array.from(text.matchAll(namePattern), ([, name = '']) => name);
    this.#pattern = new RegExp(`^${partToPattern(product)}/${partToPattern(id)}$`, 's');
  }

  /**
   * Fills in the template. A product or id that is `*`, or whose placeholder has no value, is left empty, as in
   * `meter/`. No real device has such a name, so only an account with a wildcard such as `meter/*` gets access.
   */
  render(placeholders: Placeholders): string {
    const [product = '', id = ''] = this.#parts.map((part) => {
      const isKnown =
        part !== '*' && this.#placeholderNames.every((name) => name in placeholders || !part.includes(`{${name}}`));
      return isKnown ? fillTemplate(part, placeholders) : '';
    });
    return `${product}/${product === '' ? '' : id}`;
  }

  /** Checks whether the template, filled with `placeholders`, covers the device. */
  has(device: string, placeholders: Placeholders): boolean {
    const rendered = this.render(placeholders);
    if (this.isSingleDevice) return rendered === device;
    return this.#parts[0] === '*' || (this.#parts[1] === '*' && device.startsWith(rendered));
  }

  /** The inverse of `render`: returns the placeholder values for a device, or `undefined` if it does not fit. */
  match(device: string): Placeholders | undefined {
    const found = this.#pattern.exec(device);
    return found === null
      ? undefined
      : Object.fromEntries(this.#placeholderNames.map((name, at) => [name, found[at + 1]]));
  }
}

const namePattern = /\{(\w+)(?:\.{3})?\}/g;

function partToPattern(part: string): string {
  const literals = part.split(/\{\w+\}/);
  return part === '*' ? '.+' : literals.map(escapePattern).join('([^/]+)');
}

function fillTemplate(template: string, placeholders: Placeholders): string {
  return template.replaceAll(namePattern, (whole, name: string) => placeholders[name] ?? whole);
}

/** Returns the narrowest MQTT filter that matches all topics of a template. */
export function templateToFilter(template: string): string {
  const levels = template.split('/');
  const fixed = levels.some(isMultiLevel) ? [...levels.slice(0, levels.findIndex(isMultiLevel)), '#'] : levels;
  return fixed.map((level) => (level.startsWith('{') ? '+' : level)).join('/');
}

/** Returns a regular expression for the topics of a template, with a named group for each placeholder. */
export function templateToPattern(template: string): RegExp {
  const levels = template.split('/').map(levelToPattern);
  // As in MQTT, a final `#` also matches its parent level.
  return new RegExp(`^${levels.join('/').replace(/\/\.\*$/, '(?:/.*)?')}$`, 's');
}

/** Whether a level of a template stands for several levels. */
export function isMultiLevel(level: string): boolean {
  return level === '#' || level.endsWith('...}');
}

function levelToPattern(level: string): string {
  if (level === '#') return '.*';
  if (level === '+') return '[^/]*';
  const name = /^\{(\w+)/.exec(level)?.[1];
  return name === undefined ? escapePattern(level) : `(?<${name}>${isMultiLevel(level) ? '.+' : '[^/]+'})`;
}

function escapePattern(text: string): string {
  return text.replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`);
}
