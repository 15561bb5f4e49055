import type { TopicOwner } from '../../../cluster/access/topic-owners.js';
import { filtersOverlap } from '../../../io/mqtt/machine/topic-filter.js';
import type { Profile, TopicEntry } from './read-profile.js';
import type { TopicTemplate } from './topic-template.js';

/**
 * Derives the topic permissions of devices from a profile, a device protocol written in YAML. For each topic, the
 * result says which device it belongs to, and which devices may publish on it (`senders`).
 *
 * Devices are given as `product/id` patterns. `{device}` stands for that level of the topic, and `*` for a name that
 * the topic does not reveal. For example, `tele/{device}/STATE` belongs to `tasmota/{device}`. A skipped entry has only
 * a topic, and its messages are not decoded.
 */
export function profileToOwners(profile: Profile): readonly TopicOwner[] {
  const { topics, commands, ignore } = profile;
  // The parent devices that the entries name. `viaId` is the id of the parent, and `deviceId` that of the device.
  const parents = new Set(
    topics.flatMap((entry) => (entry.viaId === undefined ? [] : parentPattern(profile, entry.topic, entry.viaId))),
  );
  // If the profile has a single fixed parent (a bridge), that parent may also publish on child topics that do not name
  // it.
  const bridge = parents.size === 1 ? [...parents].filter((parent) => !/[{*]/.test(parent)) : [];
  // For a topic that names no parent: the product whose devices may publish on it on behalf of their children.
  const parentProduct = profile.viaProduct ?? (parents.size === 0 ? undefined : (profile.product ?? '*'));
  const ownerOfTopic = (topic: TopicTemplate): TopicOwner => {
    const device = `${productOf(profile, topic)}/${topic.names.includes('device') ? '{device}' : '*'}`;
    const parent = topic.names.includes('via') ? [parentPattern(profile, topic, '{via}')] : bridge;
    return {
      topic: topic.text,
      device,
      senders: [device, ...parent].filter(isSpecific),
      ...(parent.length === 0 && { parentProduct }),
    };
  };
  const skippedEntries = topics.filter(({ isSkipped, topic }) => isSkipped && !topic.names.includes('device'));
  const overlapsSkippedEntry = ({ topic }: Pick<TopicEntry, 'topic'>): boolean =>
    skippedEntries.some((entry) => filtersOverlap(entry.topic.filter, topic.filter));
  const anyDevice = `${profile.product ?? '*'}/*`;
  return [
    // The first matching owner applies. These commands come first, because a skipped entry often exists only to keep
    // their topics from matching a wider entry.
    ...commands.filter(overlapsSkippedEntry).map(({ topic }) => ownerOfTopic(topic)),
    ...topics
      .filter((entry) => !skippedEntries.includes(entry))
      .map((entry) => (entry.isSkipped ? ownerOfTopic(entry.topic) : ownerOfEntry(profile, entry, parentProduct))),
    ...commands.filter((entry) => !overlapsSkippedEntry(entry)).map(({ topic }) => ownerOfTopic(topic)),
    ...skippedEntries.map(({ topic }) => ownerOfTopic(topic)),
    ...ignore.map((topic) => ({ topic, device: anyDevice })),
  ];
}

function ownerOfEntry(
  profile: Profile,
  { topic, deviceId, viaId, isCommon }: TopicEntry,
  parentProduct: string | undefined,
): TopicOwner {
  const product = productOf(profile, topic);
  const device = `${product}/${deviceId}`;
  const parent = viaId === undefined ? [] : [parentPattern(profile, topic, viaId)];
  const specificSenders = [device, ...parent].filter(isSpecific);
  // If only the payload names the device (`isCommon`), any device of the product may publish, and the gateway checks
  // the name.
  const senders = specificSenders.length === 0 && isCommon ? [device, ...parent] : specificSenders;
  return { topic: topic.text, device, senders, ...(!parent.some(isSpecific) && { parentProduct }) };
}

function productOf({ product = '*' }: Profile, topic: TopicTemplate): string {
  return topic.names.includes('product') ? '{product}' : product;
}

function parentPattern(profile: Profile, topic: TopicTemplate, id: string): string {
  return `${profile.viaProduct ?? productOf(profile, topic)}/${id}`;
}

/** Whether a pattern names exactly one device for a given topic. */
function isSpecific(device: string): boolean {
  return !device.split('/').includes('*');
}
