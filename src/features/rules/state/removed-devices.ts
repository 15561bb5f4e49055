import { findValueDevice } from '../../../cluster/access/alarm-device.js';
import {
  matchesPattern,
  parsePattern,
  segmentToText,
  type TopicPattern,
  topicSegment,
  topicToSegments,
} from '../../../base/topic.js';
import { findTenant, toClusterName } from '../../../base/tenant-names.js';
import { findName } from '../../devices/api/device-names.js';
import { findTopicDevice } from '../facts/fact-names.js';
import { findEventTenant } from '../machine/alarm-machine.js';
import type { Alarm } from '../api/rule-state.js';
import type { RuleMessage } from '../api.js';
import type { KeyState } from '../machine/key-state.js';
import type { RuleEffects } from '../machine/rule-effects.js';
import { singleKey } from '../machine/rule-plan.js';
import type { CompiledRule } from '../rule-reader.js';
import type { RuleCluster } from './rule-host.js';

const removal = 'unregistered';
/** Below these, the next two segments of a topic name a device. */
const deviceRoots: ReadonlySet<string | undefined> = new Set(['device', 'device-state']);

/** A device, with the topic of its removal. */
export interface RemovedDevice {
  readonly product: string;
  readonly id: string;
  readonly topic: string;
}

/** Finds the key that a rule with an alarm has for a device that the directory has lost. */
export class RemovedDevices {
  /** The topics of the removals that concern the rule. */
  readonly topics: readonly string[];
  readonly #rule: CompiledRule;
  /** The patterns below `deviceRoots` by `product/id`, where each may be `*`. */
  readonly #byDevice = new Map<string, TopicPattern[]>();
  readonly #patternCount: number;
  readonly #hasOnlyDevices: boolean;

  constructor(rule: CompiledRule) {
    this.#rule = rule;
    const patterns = rule.plan.alarm === undefined ? [] : rule.from.flatMap((text) => parsePattern(text));
    this.#patternCount = patterns.length;
    this.#hasOnlyDevices = patterns.every((pattern) => findDeviceName(pattern) !== undefined);
    // A rule that names the removal has its own use for it.
    const isNamed = patterns.some(({ text }) => text.endsWith(`/${removal}`));
    for (const pattern of isNamed ? [] : patterns) {
      const name = findDeviceName(pattern);
      if (name === undefined) continue;
      const known = this.#byDevice.get(name) ?? [];
      known.push(pattern);
      this.#byDevice.set(name, known);
    }
    this.topics = Array.from(this.#byDevice.keys(), (name) => `/device/${name}/${removal}`);
  }

  /** True for a removal that the rule also gets as an event. */
  isSelected(topic: string): boolean {
    if (this.topics.length === 0 || !topic.endsWith(removal)) return false;
    const given = topicToSegments(topic);
    const isRemoval = given.length === 4 && given[0] === 'device' && given[3] === removal;
    return isRemoval && this.#rule.from.some((pattern) => matchesPattern(pattern, given));
  }

  /** The keys that belong to the device of a removal alone. */
  findKeys(topic: string): readonly string[] {
    const device = topicToSegments(topic).slice(0, 3);
    const [, product = '', id = ''] = device.map((segment) => segmentToText(segment));
    const [, ofProduct, ofId] = device;
    const name = `${ofProduct}/${ofId}`;
    if (this.#rule.each === undefined) {
      const isOnly = !name.includes('*') && this.#byDevice.get(name)?.length === this.#patternCount;
      return isOnly ? [singleKey] : [];
    }
    const names = new Set([name, `${ofProduct}/*`, `*/${ofId}`, '*/*']);
    const own = [...names].flatMap((one) => this.#byDevice.get(one) ?? []);
    const keys = own.flatMap((pattern) => {
      const key = this.#keyOf(pattern, product, id);
      const hasId = key !== undefined && (key.includes(id) || key.includes(topicSegment(id)));
      // The key of a group, such as the product, is that of other devices too.
      return hasId && key !== this.#keyOf(pattern, product, `${id}2`) ? [key] : [];
    });
    return [...new Set(keys)];
  }

  /** The device whose removal would end this key, going by the last event that its alarm has judged. */
  findDevice({ key, cause }: Pick<KeyState, 'key' | 'cause'>): RemovedDevice | undefined {
    const [root, product, id] = cause === undefined || cause.topic === '' ? [] : topicToSegments(cause.topic);
    if (!deviceRoots.has(root) || product === undefined || id === undefined) return undefined;
    const topic = `/device/${product}/${id}/${removal}`;
    return this.findKeys(topic).includes(key)
      ? { product: segmentToText(product), id: segmentToText(id), topic }
      : undefined;
  }

  /** The device of a key without an event, as after a window. The key must be `product/id`, or the id if the rule names one product. */
  findDeviceOfKey(key: string): Omit<RemovedDevice, 'topic'> | undefined {
    const named = Array.from(this.#byDevice.keys(), (name) => name.split('/'));
    const [, before = '*', behind = ''] = /^([^/]+)\/(.+)$/s.exec(key) ?? [];
    const candidates = [
      ...named.map(([product = '*', id = '*']) => `${product}/${id === '*' ? topicSegment(key) : id}`),
      `${before === '*' ? before : topicSegment(before)}/${topicSegment(behind)}`,
    ];
    const found = [...new Set(candidates)].filter((name) => this.findKeys(`/device/${name}/${removal}`).includes(key));
    const [product = '*', id = ''] = found.length === 1 ? (found[0]?.split('/') ?? []) : [];
    return product === '*' ? undefined : { product: segmentToText(product), id: segmentToText(id) };
  }

  /** See `Alarm.device`. Rights depend on it, so a key tells no device if other topics can have that key too. */
  findForAlarm({ key, value, tenant }: Alarm, cause: RuleMessage | undefined): string | undefined {
    const named = findValueDevice(value);
    if (tenant !== undefined || named !== undefined) return named;
    const found = this.findDevice({ key, cause }) ?? (this.#hasOnlyDevices ? this.findDeviceOfKey(key) : undefined);
    return found && `${found.product}/${found.id}`;
  }

  /** The name in the cluster of the device that a key belongs to alone. Outside of `/device`, the key must be `product/id`. */
  findName({ key, cause }: { readonly key: string; readonly cause?: RuleMessage | undefined }): string | undefined {
    const { name: rule, plan } = this.#rule;
    const ofTopic = cause && findTopicDevice(rule, cause.topic);
    const tenant = findTenant(rule) ?? (cause && findEventTenant(plan, cause));
    if (cause !== undefined && ofTopic !== undefined && !cause.topic.startsWith('/device/')) {
      return key.split('/').includes(ofTopic.slice(ofTopic.lastIndexOf('/') + 1)) ? ofTopic : undefined;
    }
    const own =
      this.findDevice({ key, cause }) ?? this.findDeviceOfKey(key) ?? (ofTopic === undefined ? key : undefined);
    const name = findName(own);
    return name && toClusterName(tenant, name);
  }

  /** The key of an event that has only the name of the device; `undefined` if `each` needs more. */
  #keyOf({ segments, captures: named }: TopicPattern, product: string, device: string): string | undefined {
    const names = [segments[0] ?? '', product, device];
    const captures = Object.fromEntries(
      named.filter(({ index }) => index < 3).map(({ name, index }) => [name, names[index] ?? '']),
    );
    const topic = `/${[...names.map((name) => topicSegment(name)), ...segments.slice(3)].join('/')}`;
    const value = names[0] === 'device' ? { product, device } : { device: `${product}/${device}` };
    const message: RuleMessage = { topic, value, headers: {}, source: '', captures };
    try {
      return this.#rule.each?.(message);
    } catch {
      return undefined;
    }
  }
}

/** What the alarms of a rule ask about their devices. `current` follows the versions of the rule. */
export function createFinders(
  rule: string,
  cluster: RuleCluster | undefined,
  current: () => RemovedDevices,
): Pick<RuleEffects, 'findMute' | 'findDevice'> {
  return {
    findMute: cluster?.mutes?.finderFor(rule, (state) => current().findName(state)),
    findDevice: (alarm, cause) => current().findForAlarm(alarm, cause),
  };
}

/** True if the alarm of a key is about a device of another product with the same id, which a key without the product cannot tell. */
export function isOfOtherProduct({ cause }: KeyState, removalTopic: string): boolean {
  const [, product, id] = topicToSegments(removalTopic);
  const [root, causeProduct, causeId] = cause === undefined || cause.topic === '' ? [] : topicToSegments(cause.topic);
  return deviceRoots.has(root) && causeId === id && causeProduct !== product;
}

/** `product/id` of a pattern below `deviceRoots`, with `*` for each product or device. */
function findDeviceName({ text }: TopicPattern): string | undefined {
  const [, root, product = '*', device = '*'] = text.split('/', 4);
  if (!deviceRoots.has(root)) return undefined;
  return product === '**' ? '*/*' : `${product}/${device === '**' ? '*' : device}`;
}
