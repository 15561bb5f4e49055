import { findAlarmDevice, findValueDevice } from '../../../cluster/access/alarm-device.ts';
import {
  matchesPattern,
  parsePattern,
  segmentToText,
  type TopicPattern,
  topicSegment,
  topicToSegments,
} from '../../../base/topic.ts';
import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import { findName } from '../../devices/api/device-names.ts';
import { findTopicDevice } from '../attributes/attribute-names.ts';
import { findEventTenant } from '../machine/alarm-machine.ts';
import type { Alarm } from '../api/rule-state.ts';
import type { RuleMessage } from '../api.ts';
import type { KeyState } from '../machine/key-state.ts';
import type { RuleEffects } from '../machine/rule-effects.ts';
import { singleKey } from '../machine/rule-plan.ts';
import type { CompiledRule } from '../rule-reader.ts';
import type { RuleCluster } from './rule-host.ts';

const removalSegment = 'unregistered';
/** Topic roots after which the next two segments name a device. */
const deviceRoots: ReadonlySet<string | undefined> = new Set(['device', 'device-state']);
/** What follows the id in the topics of a device that an edge forwards. */
const forwardedSegments: ReadonlySet<string | undefined> = new Set(['message', 'online', 'offline', '**']);

/** A device, with the topic on which its removal is published. */
export interface RemovedDevice {
  readonly product: string;
  readonly id: string;
  readonly topic: string;
}

/**
 * Maps between devices and the keys of a rule with an alarm. A *key* is the result of the rule's `each` expression,
 * such as `b1` or `boiler/b1`, and has at most one alarm. Since `each` is arbitrary, the key of a device is found by
 * evaluating it on a synthetic event. The topics of a device behind an edge can have a prefix, which is part of its id
 * here: `/hall/device/boiler/b1/…` belongs to `boiler/hall/b1`.
 *
 * The main use is to clear the alarms of a device that was removed from the directory. The mapping also names the
 * device of an alarm for mutes, permissions and the history. Despite its name, the class stores no list of removed
 * devices.
 */
export class RemovedDevices {
  /** Topic patterns of the removals that are relevant to the rule. */
  readonly topics: readonly string[];
  readonly #rule: CompiledRule;
  /** The rule's patterns under `deviceRoots`, by `product/id`, where either part may be `*`. */
  readonly #patternsByDevice = new Map<string, TopicPattern[]>();
  readonly #patternCount: number;
  /** True if all patterns of the rule are under `deviceRoots`. */
  readonly #hasOnlyDevicePatterns: boolean;

  constructor(rule: CompiledRule) {
    this.#rule = rule;
    const patterns = rule.plan.alarm === undefined ? [] : rule.from.flatMap((text) => parsePattern(text));
    this.#patternCount = patterns.length;
    this.#hasOnlyDevicePatterns = patterns.every((pattern) => findDeviceName(pattern) !== undefined);
    // A rule that explicitly subscribes to removals handles them itself.
    const subscribesToRemovals = patterns.some(({ text }) => text.endsWith(`/${removalSegment}`));
    for (const pattern of subscribesToRemovals ? [] : patterns) {
      const name = findDeviceName(pattern);
      if (name === undefined) continue;
      const devicePatterns = this.#patternsByDevice.get(name) ?? [];
      devicePatterns.push(pattern);
      this.#patternsByDevice.set(name, devicePatterns);
    }
    this.topics = Array.from(this.#patternsByDevice.keys(), (name) => `/device/${name}/${removalSegment}`);
  }

  /** True for a removal that the rule also receives as an event. */
  isReceivedAsEvent(topic: string): boolean {
    if (this.topics.length === 0 || !topic.endsWith(removalSegment)) return false;
    const segments = topicToSegments(topic);
    const isRemoval = segments.length === 4 && segments[0] === 'device' && segments[3] === removalSegment;
    return isRemoval && this.#rule.from.some((pattern) => matchesPattern(pattern, segments));
  }

  /** Returns the keys that belong exclusively to the device of a removal topic. */
  findKeys(topic: string): readonly string[] {
    const device = topicToSegments(topic).slice(0, 3);
    const [, product = '', id = ''] = device.map((segment) => segmentToText(segment));
    const [, productSegment, idSegment] = device;
    const name = `${productSegment}/${idSegment}`;
    // Without `each` the rule has one key, which belongs to the device only if all patterns name exactly that device.
    if (this.#rule.each === undefined) {
      const isOnlyDevice = !name.includes('*') && this.#patternsByDevice.get(name)?.length === this.#patternCount;
      return isOnlyDevice ? [singleKey] : [];
    }
    const names = new Set([name, `${productSegment}/*`, `*/${idSegment}`, '*/*']);
    const patterns = [...names].flatMap((one) => this.#patternsByDevice.get(one) ?? []);
    const keys = patterns.flatMap((pattern) => {
      const key = this.#keyOf(pattern, product, id);
      const ownId = id.split('/').slice(findRootIndex(pattern.segments)).join('/');
      const hasId = key !== undefined && (key.includes(ownId) || key.includes(topicSegment(ownId)));
      // Skip a key that other devices share, such as the name of the product. That is detected by computing the key for
      // another, invented id.
      return hasId && key !== this.#keyOf(pattern, product, `${id}2`) ? [key] : [];
    });
    return [...new Set(keys)];
  }

  /** Returns the device whose removal would delete this key, based on the last event that its alarm evaluated. */
  findDevice({ key, cause }: Pick<KeyState, 'key' | 'cause'>): RemovedDevice | undefined {
    const device = findCauseDevice(cause);
    return device !== undefined && this.findKeys(device.topic).includes(key) ? device : undefined;
  }

  /**
   * Finds the device of a key without an event, such as after a window. The key must be `product/id`, or the id if the
   * rule names one product.
   */
  findDeviceOfKey(key: string): Omit<RemovedDevice, 'topic'> | undefined {
    const [, productPart = '*', idPart = ''] = /^([^/]+)\/(.+)$/s.exec(key) ?? [];
    // Try the key as the id in each pattern, and then as `product/id`. It names a device if exactly one candidate fits.
    const candidates = [...this.#patternsByDevice].flatMap(([name, patterns]) => {
      const [product = '*', id = '*'] = name.split('/');
      return patterns.flatMap(({ segments }) => {
        // If the prefix has a wildcard, only a key that contains the prefix can name the device.
        const prefix = segments.slice(0, findRootIndex(segments));
        const toId = (part: string): string => topicSegment([...(prefix.includes('*') ? [] : prefix), part].join('/'));
        return [
          `${product}/${id === '*' ? toId(key) : id}`,
          `${productPart === '*' ? productPart : topicSegment(productPart)}/${toId(idPart)}`,
        ];
      });
    });
    const found = [...new Set(candidates)].filter((name) =>
      this.findKeys(`/device/${name}/${removalSegment}`).includes(key),
    );
    const [product = '*', id = ''] = found.length === 1 ? (found[0]?.split('/') ?? []) : [];
    return product === '*' ? undefined : { product: segmentToText(product), id: segmentToText(id) };
  }

  /**
   * Finds the device of an alarm, for `Alarm.device`. That field decides which accounts may see the alarm, so it must
   * not be a guess. The key alone is used only if all patterns are device topics, because another topic could produce a
   * key that merely looks like a device id.
   */
  findForAlarm({ key, value, tenant }: Alarm, cause: RuleMessage | undefined): string | undefined {
    const valueDevice = findValueDevice(value);
    if (tenant !== undefined) return valueDevice;
    // If the value names the device, only its prefix is missing, so the key may be one that devices share.
    const found =
      (valueDevice === undefined ? this.findDevice({ key, cause }) : findCauseDevice(cause)) ??
      (this.#hasOnlyDevicePatterns ? this.findDeviceOfKey(key) : undefined);
    return findAlarmDevice(value, found && `${found.product}/${found.id}`);
  }

  /**
   * Returns the name of the device that a key belongs to exclusively, including its tenant. If the last event (`cause`)
   * names a device but its topic is not under `/device`, the key must contain the id of that device as one of its
   * `/`-separated parts.
   */
  findClusterDeviceName({
    key,
    cause,
  }: {
    readonly key: string;
    readonly cause?: RuleMessage | undefined;
  }): string | undefined {
    const { name: rule, plan } = this.#rule;
    const topicDevice = cause && findTopicDevice(rule, cause.topic);
    const tenant = findTenant(rule) ?? (cause && findEventTenant(plan, cause));
    if (cause !== undefined && topicDevice !== undefined && !cause.topic.startsWith('/device/')) {
      return key.split('/').includes(topicDevice.slice(topicDevice.lastIndexOf('/') + 1)) ? topicDevice : undefined;
    }
    const device =
      this.findDevice({ key, cause }) ?? this.findDeviceOfKey(key) ?? (topicDevice === undefined ? key : undefined);
    const name = findName(device);
    return name && toClusterName(tenant, name);
  }

  /**
   * Computes the key for a synthetic event that has only the name of the device. Returns `undefined` if `each` needs
   * more.
   */
  #keyOf({ segments, captures: named }: TopicPattern, product: string, id: string): string | undefined {
    const [rootIndex = 0, idParts] = [findRootIndex(segments), id.split('/')];
    const [prefix, device] = [idParts.slice(0, rootIndex), idParts.slice(rootIndex).join('/')];
    const root = segments[rootIndex] ?? '';
    const names = [...prefix, root, product, device];
    const matches = (name: string, at: number): boolean =>
      ['*', '**', undefined, at < rootIndex ? name : topicSegment(name)].includes(segments[at]);
    if (rootIndex > 0 && (device === '' || !names.every(matches))) return undefined;
    const captures = Object.fromEntries(
      named.filter(({ index }) => index < names.length).map(({ name, index }) => [name, names[index] ?? '']),
    );
    const topic = `/${[...names.map((name) => topicSegment(name)), ...segments.slice(names.length)].join('/')}`;
    // Mimic how real events name their device: in two fields under `/device`, and in one under `/device-state`.
    const value = root === 'device' ? { product, device } : { device: `${product}/${device}` };
    const message: RuleMessage = { topic, value, headers: {}, source: '', captures };
    try {
      return this.#rule.each?.(message);
    } catch {
      return undefined;
    }
  }
}

/**
 * Creates the mute and device lookups for the alarms of a rule. `current` returns the `RemovedDevices` of the running
 * version.
 */
export function createFinders(
  rule: string,
  cluster: RuleCluster | undefined,
  current: () => RemovedDevices,
): Pick<RuleEffects, 'findMute' | 'findDevice'> {
  return {
    findMute: cluster?.mutes?.finderFor(rule, (state) => current().findClusterDeviceName(state)),
    findDevice: (alarm, cause) => current().findForAlarm(alarm, cause),
  };
}

/**
 * True if the alarm of a key is about a device with the same id but another product or prefix. A key without those
 * cannot distinguish them.
 */
export function isOfOtherProduct({ cause }: KeyState, removalTopic: string): boolean {
  const [device, id = ''] = [findCauseDevice(cause), topicToSegments(removalTopic)[2]];
  const haveSameEnd = device?.id.split('/').at(-1) === segmentToText(id).split('/').at(-1);
  return haveSameEnd && device?.topic !== removalTopic;
}

function findCauseDevice(cause: RuleMessage | undefined): RemovedDevice | undefined {
  const segments = cause === undefined || cause.topic === '' ? [] : topicToSegments(cause.topic);
  const rootIndex = findRootIndex(segments);
  const [product, ownId] = rootIndex === undefined ? [] : segments.slice(rootIndex + 1);
  if (product === undefined || ownId === undefined) return undefined;
  const id = toIdSegment(segments.slice(0, rootIndex), ownId);
  return {
    product: segmentToText(product),
    id: segmentToText(id),
    topic: `/device/${product}/${id}/${removalSegment}`,
  };
}

/** Returns `product/id` for a pattern of devices, with `*` for a wildcard. */
function findDeviceName({ segments }: TopicPattern): string | undefined {
  const rootIndex = findRootIndex(segments);
  if (rootIndex === undefined) return undefined;
  const [prefix, [product = '*', id = '*']] = [segments.slice(0, rootIndex), segments.slice(rootIndex + 1)];
  if (product === '**') return '*/*';
  return `${product}/${[...prefix, id].some((one) => one.startsWith('*')) ? '*' : toIdSegment(prefix, id)}`;
}

function toIdSegment(prefix: readonly string[], id: string): string {
  return prefix.length === 0 ? id : topicSegment([...prefix, segmentToText(id)].join('/'));
}

/**
 * Returns the position of the root in a topic or pattern of devices, which is the length of the edge's prefix. Returns
 * `undefined` for other topics, even if they have a segment `device`.
 */
function findRootIndex(segments: readonly string[]): number | undefined {
  if (deviceRoots.has(segments[0])) return 0;
  const index = segments.indexOf('device');
  if (index < 0 || segments[0] === 'mqtt' || segments[0] === '$tenant') return undefined;
  const isForwarded = forwardedSegments.has(segments[index + 3] ?? segments.at(-1));
  return isForwarded && !segments.slice(0, index).includes('**') ? index : undefined;
}
