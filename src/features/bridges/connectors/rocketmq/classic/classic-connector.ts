import type {
  BridgeContext,
  BridgeEnd,
  BridgeLink,
  BridgePlan,
  BridgeServer,
  BridgeSettings,
} from '../../../api/bridge.ts';
import type { EventFunction } from '../../../file/field-kinds.ts';
import { parseFields } from '../../../file/settings-group.ts';
import { requireString } from '../../clients.ts';
import { rocketmqClassicFields, rocketmqClassicForwardFields, rocketmqSubscriptionFields } from '../../options.ts';
import { ClassicWriter } from './classic-writer.ts';
import { ConnectionPool } from './connection-pool.ts';
import { GroupMember } from './group-member.ts';
import { NameServers, noTopicError } from './name-servers.ts';
import type { GroupSettings, Subscription } from './subscriptions.ts';
import { sendHeartbeat, type LinkDeps, TopicBrokers, type WriteTopic } from './write-targets.ts';

interface Forward extends WriteTopic {
  readonly tag: EventFunction<string> | undefined;
}

interface Settings extends GroupSettings {
  readonly name: string;
  readonly forwards: readonly Forward[];
}

/**
 * The bridge connector for the remoting protocol of RocketMQ 4 and 5, which talks to name servers and brokers directly.
 * It sends, and reads as a consumer group. Name servers provide the route of a topic, which lists the brokers that have
 * it.
 */
export const classicConnector: BridgeEnd = {
  configure(plan) {
    const settings = readSettings(plan);
    // Names of the brokers seen so far, by server and topic. They outlive a link.
    const seenBrokers = new Map<string, Set<string>>();
    return {
      connect: (server, context) =>
        connect(server, context, settings, (topic) => {
          const seen = seenBrokers.get(`${server.url} ${topic}`) ?? new Set();
          seenBrokers.set(`${server.url} ${topic}`, seen);
          return seen;
        }),
    };
  },
};

/**
 * Opens one link. `seenBrokersOf` returns the names of the brokers that were seen for a topic, including on earlier
 * links.
 */
async function connect(
  server: BridgeServer,
  context: BridgeContext,
  settings: Settings,
  seenBrokersOf: (topic: string) => Set<string>,
): Promise<BridgeLink> {
  const nameServers = new NameServers(server, context);
  const pool = new ConnectionPool(server, context);
  // The id is unique for each cluster (`origin`) and for each of the bridge's parallel queues (`part`).
  const clientId = `scalebus@${settings.name}#${context.origin ?? ''}#${context.part}`;
  const parts = { context, pool, nameServers, clientId };
  // A forward is an item of the bridge file that selects events to send. Forwards to one topic share its brokers and
  // requests, so a key keeps its order across them.
  const byTopic = new Map<string, TopicBrokers>();
  const writerForwards = settings.forwards.map((forward) => {
    const targets = byTopic.get(forward.topic) ?? new TopicBrokers(forward, parts, seenBrokersOf(forward.topic));
    byTopic.set(forward.topic, targets);
    return { topicBrokers: targets, tag: forward.tag };
  });
  const writer = new ClassicWriter(parts, writerForwards, settings.group);
  let member: GroupMember | undefined;
  const close = async (): Promise<void> => {
    writer.close();
    pool.close();
    await (member?.close() ?? Promise.resolve()).finally(() => nameServers.close());
  };
  try {
    await (writerForwards.length > 0 ? writer.open() : checkLogin(parts, settings.subscriptions));
  } catch (error) {
    await close();
    throw error;
  }
  return {
    // Each call has its own deadline, because one hung broker must not close the link to the others.
    hasDeadlines: true,
    send: (batch) => writer.send(batch),
    receive(deliver) {
      member = new GroupMember(server, parts, settings, deliver);
      return member.start();
    },
    close,
  };
}

/** Tests the login without joining the group, because a probe must not trigger a rebalance. */
async function checkLogin(parts: LinkDeps, subscriptions: readonly Subscription[]): Promise<void> {
  const routes = await Promise.all(subscriptions.map(({ topic }) => parts.nameServers.findRoute(topic)));
  const heartbeats = routes
    .flatMap((route) => route?.brokers ?? [])
    .flatMap(({ master }) => (master === undefined ? [] : [sendHeartbeat(parts, master)]));
  if (heartbeats.length === 0) throw noTopicError(subscriptions[0]?.topic ?? '');
  // If all have failed, throw the first error.
  await Promise.any(heartbeats).catch(() => Promise.all(heartbeats));
}

function readSettings({ name, settings, forwards, subscriptions }: BridgePlan): Settings {
  const { namespace = '', group = `scalebus-${name}`, start } = parseFields(settings, rocketmqClassicFields);
  const inNamespace = (text: string): string => (namespace === '' ? text : `${namespace}%${text}`);
  if (!/^[\w|-]*$/.test(namespace)) throw settings.fault('namespace', 'give letters, digits, "_" and "-"');
  // The group's retry topic is 7 characters longer, and must fit the limit of 127.
  if (group === '' || !isName(inNamespace(group), 120)) {
    throw settings.fault('group', 'give 1 to 120 letters, digits, "_" and "-"');
  }
  const readTopic = (item: BridgeSettings, hint: string, prefix = '', suffix = ''): Omit<Subscription, 'tags'> => {
    const text = prefix + requireString(item, 'remoteTopic', hint) + suffix;
    if (!isName(inNamespace(text), 127)) throw item.fault('remoteTopic', hint);
    return { name: text, topic: inNamespace(text) };
  };
  const brokerSettingsByTopic = new Map<string, string>();
  return {
    name,
    group: inNamespace(group),
    start,
    forwards: forwards.map((item) => {
      const hint = 'give the fixed name of a RocketMQ topic, and put what varies into tag';
      const { topic } = readTopic(item, hint, item.text('prefix'), item.text('suffix'));
      const { tag, ordered, brokers } = parseFields(item, rocketmqClassicForwardFields);
      if (brokers?.length === 0) throw item.fault('brokers', 'give the name of at least one broker');
      const brokerSettings = JSON.stringify([ordered, brokers?.toSorted()]);
      if ((brokerSettingsByTopic.get(topic) ?? brokerSettings) !== brokerSettings) {
        throw item.fault('brokers', 'give all forwards to one topic the same brokers and ordered');
      }
      brokerSettingsByTopic.set(topic, brokerSettings);
      return { topic, tag, ordered, brokers: brokers === undefined ? undefined : [...new Set(brokers)] };
    }),
    subscriptions: subscriptions.map((item) => {
      const { tags } = parseFields(item, rocketmqSubscriptionFields);
      // A tag must not be empty or `*`, have spaces at its ends, or contain `|`, because tags are joined into a filter.
      if (tags?.length === 0 || tags?.some((tag) => /^$|^\*$|^\s|\s$|\|/.test(tag)) === true) {
        throw item.fault('tags', 'give a list of tags, such as [paid, sent], or remove this field to get all');
      }
      const { name: nameInFile, topic } = readTopic(item, 'give the name of a RocketMQ topic');
      return { name: nameInFile, topic, tags };
    }),
  };
}

function isName(text: string, lengthMax: number): boolean {
  return text.length <= lengthMax && /^[\w%|-]+$/.test(text);
}
