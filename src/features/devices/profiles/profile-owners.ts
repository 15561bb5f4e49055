import type { TopicOwner } from '../../../cluster/access/topic-owners.ts';
import { filtersOverlap } from '../../../io/mqtt/machine/topic-filter.ts';
import type { Profile, TopicEntry } from './read-profile.ts';
import type { TopicTemplate } from './topic-template.ts';

/**
 * Derives the topic permissions of devices from a profile, a device protocol written in YAML. A profile has entries for
 * the topics that devices publish on (`topics`), entries for the topics of their commands (`commands`), and further
 * filters that they may subscribe to (`ignore`).
 *
 * Each `TopicOwner` in the result says which device a topic belongs to, and which devices may publish on it
 * (`senders`). Devices are given as `product/id` patterns, in which `{device}` stands for that level of the topic, and
 * `*` for a name that the topic does not reveal. For example, `tele/{device}/STATE` belongs to `tasmota/{device}`.
 *
 * A parent (`via`) is a device that publishes for its children, such as a Zigbee bridge for its lamps.
 */
export function profileToOwners(profile: Profile): readonly TopicOwner[] {
  const { topics, commands, ignore } = profile;
  // The patterns of all parents that the entries name.
  const parentPatterns = new Set(
    topics.flatMap((entry) => (entry.viaId === undefined ? [] : parentPattern(profile, entry.topic, entry.viaId))),
  );
  // If all entries name the same parent without variables, such as `zigbee2mqtt/bridge`, that parent may also publish
  // on the topics that do not mention it. The list has that one pattern, or is empty.
  const fixedParents = parentPatterns.size === 1 ? [...parentPatterns].filter((parent) => !/[{*]/.test(parent)) : [];
  // For a topic that names no parent: the product whose devices may publish on it on behalf of their children.
  const parentProduct = profile.viaProduct ?? (parentPatterns.size === 0 ? undefined : (profile.product ?? '*'));
  const ownerFromTopicAlone = (topic: TopicTemplate): TopicOwner => {
    const device = `${productOf(profile, topic)}/${topic.names.includes('device') ? '{device}' : '*'}`;
    const parent = topic.names.includes('via') ? [parentPattern(profile, topic, '{via}')] : fixedParents;
    return {
      topic: topic.text,
      device,
      senders: [device, ...parent].filter(namesOneDevice),
      ...(parent.length === 0 && { parentProduct }),
    };
  };
  // A skipped entry has only a topic, and discards the messages that match it. Those without `{device}`, such as
  // `zigbee2mqtt/bridge/#`, do not say whose topics they cover.
  const catchAllSkippedEntries = topics.filter(({ isSkipped, topic }) => isSkipped && !topic.names.includes('device'));
  const overlapsSkippedEntry = ({ topic }: Pick<TopicEntry, 'topic'>): boolean =>
    catchAllSkippedEntries.some((entry) => filtersOverlap(entry.topic.filter, topic.filter));
  const anyDevice = `${profile.product ?? '*'}/*`;
  return [
    // The first matching owner applies, so the order matters. A profile often skips its own command topics, such as
    // `shellies/{path...}/command`, so that a wider entry such as `shellies/{device}/{path...}` does not read them as
    // reports. Those commands come first here too, or the wider entry would decide who owns their topics.
    ...commands.filter(overlapsSkippedEntry).map(({ topic }) => ownerFromTopicAlone(topic)),
    ...topics
      .filter((entry) => !catchAllSkippedEntries.includes(entry))
      .map((entry) =>
        entry.isSkipped ? ownerFromTopicAlone(entry.topic) : ownerOfEntry(profile, entry, parentProduct),
      ),
    ...commands.filter((entry) => !overlapsSkippedEntry(entry)).map(({ topic }) => ownerFromTopicAlone(topic)),
    ...catchAllSkippedEntries.map(({ topic }) => ownerFromTopicAlone(topic)),
    ...ignore.map((topic) => ({ topic, device: anyDevice })),
  ];
}

function ownerOfEntry(
  profile: Profile,
  { topic, deviceId, viaId, hasSharedTopic: isCommon }: TopicEntry,
  parentProduct: string | undefined,
): TopicOwner {
  const product = productOf(profile, topic);
  const device = `${product}/${deviceId}`;
  const parent = viaId === undefined ? [] : [parentPattern(profile, topic, viaId)];
  const specificSenders = [device, ...parent].filter(namesOneDevice);
  // If all devices publish on the same topic and only the payload names the device, the topic cannot restrict the
  // sender. Any device of the product may then publish, and the gateway checks the name after decoding.
  const senders = specificSenders.length === 0 && isCommon ? [device, ...parent] : specificSenders;
  return { topic: topic.text, device, senders, ...(!parent.some(namesOneDevice) && { parentProduct }) };
}

function productOf({ product = '*' }: Profile, topic: TopicTemplate): string {
  return topic.names.includes('product') ? '{product}' : product;
}

function parentPattern(profile: Profile, topic: TopicTemplate, id: string): string {
  return `${profile.viaProduct ?? productOf(profile, topic)}/${id}`;
}

/** Whether a pattern names exactly one device for a given topic. */
function namesOneDevice(device: string): boolean {
  return !device.split('/').includes('*');
}
