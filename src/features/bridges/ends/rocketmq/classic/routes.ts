/** Where the queues of a topic are, which of them gets a key, and which of them a member of a group reads. */
import { readField } from '../../../../../base/errors.js';
import { hashText } from '../../../../../base/hash.js';
import type { Host } from './connection-pool.js';
import { malformed, readJson, readList } from './frames.js';

/** The queues of a topic on one broker. Without the permission to read or write, it has none for that. */
export interface BrokerRoute {
  readonly name: string;
  /** Missing while only slaves run. */
  readonly master: Host | undefined;
  readonly readQueues: number;
  readonly writeQueues: number;
}

/** What a name server knows about a topic. */
export interface TopicRoute {
  /** Sorted by name. */
  readonly brokers: readonly BrokerRoute[];
  /** The brokers of an ordered topic, also dead ones. Only a name server with `orderMessageEnable` gives them. */
  readonly orderBrokers: readonly string[] | undefined;
}

/** A queue, with the names of fields that RocketMQ uses. */
export interface Queue {
  readonly topic: string;
  readonly brokerName: string;
  readonly queueId: number;
}

/** The most brokers of one topic. */
export const brokersMax = 1000;
const queuesMax = 65_536;
const mayRead = 4;
const mayWrite = 2;

/** Throws `protocol`. */
export function readRoute(bytes: Uint8Array): TopicRoute {
  const route = readJson(bytes, 'route');
  const masters = new Map(
    readList(route, 'brokerDatas').map((broker) => [
      readField(broker, 'brokerName'),
      readField(readField(broker, 'brokerAddrs'), '0'),
    ]),
  );
  const brokers = readList(route, 'queueDatas').map((queues): BrokerRoute => {
    const name = readField(queues, 'brokerName');
    if (typeof name !== 'string') throw malformed('route');
    const rights = readCount(queues, 'perm');
    const master = masters.get(name);
    return {
      name,
      master: master === undefined ? undefined : readHost(master),
      readQueues: (rights & mayRead) === 0 ? 0 : readCount(queues, 'readQueueNums'),
      writeQueues: (rights & mayWrite) === 0 ? 0 : readCount(queues, 'writeQueueNums'),
    };
  });
  const order = readField(route, 'orderTopicConf');
  const orderBrokers = typeof order === 'string' ? order.split(';').flatMap((one) => /^[^:]+/.exec(one) ?? []) : [];
  const queueCount = brokers.reduce((sum, { readQueues }) => sum + readQueues, 0);
  if (Math.max(brokers.length, orderBrokers.length) > brokersMax || queueCount > queuesMax) throw malformed('route');
  return {
    brokers: brokers.toSorted((one, other) => (one.name < other.name ? -1 : 1)),
    orderBrokers: orderBrokers.length === 0 ? undefined : orderBrokers,
  };
}

function readCount(value: unknown, name: string): number {
  const count = readField(value, name);
  if (typeof count !== 'number' || !Number.isInteger(count) || count < 0 || count > queuesMax) throw malformed('route');
  return count;
}

/** A broker writes an IPv6 address with or without brackets. */
function readHost(address: unknown): Host {
  const [, host, port] = /^\[?([\w.:%-]{1,255})\]?:(\d{1,5})$/.exec(typeof address === 'string' ? address : '') ?? [];
  if (host === undefined || Number(port) === 0 || Number(port) > 0xffff) throw malformed('address of a broker');
  return { host, port: Number(port) };
}

/** The broker of a key. It does not depend on the order of the list, and another broker in the list changes it only by taking the key. */
export function chooseBroker<Broker extends { readonly name: string }>(
  key: string,
  brokers: readonly Broker[],
): Broker | undefined {
  if (brokers.length === 1) return brokers[0];
  let best: Broker | undefined;
  let bestScore = -1;
  for (const broker of brokers) {
    const score = hashText(key, hashText(broker.name)) >>> 0;
    if (score < bestScore || (score === bestScore && best !== undefined && best.name < broker.name)) continue;
    best = broker;
    bestScore = score;
  }
  return best;
}

/** The queue of a key on its broker. */
export function chooseQueue(key: string, queues: number): number {
  return (hashText(key) >>> 0) % queues;
}

/**
 * The queues that a member reads. No server decides this: each member sorts the queues and the members, and takes its run of queues, as Java's
 * default strategy does. After a move, a broker may list a member twice until it notices the dead connection. Then it has both runs.
 */
export function shareOf(topic: string, route: TopicRoute, members: readonly string[], self: string): Queue[] {
  const queues = route.brokers.flatMap(({ name, readQueues }) =>
    Array.from({ length: readQueues }, (_, queueId) => ({ topic, brokerName: name, queueId })),
  );
  const startOf = (place: number): number =>
    place * Math.floor(queues.length / members.length) + Math.min(place, queues.length % members.length);
  return members
    .toSorted()
    .flatMap((member, place) => (member === self ? queues.slice(startOf(place), startOf(place + 1)) : []));
}

/** A key for maps, and a name for people. */
export function queueToText({ topic, brokerName, queueId }: Queue): string {
  return `${topic}/${brokerName}/${queueId}`;
}

/** Reads a queue of JSON. Throws `protocol`. */
export function readQueue(value: unknown): Queue {
  const [topic, brokerName, queueId] = ['topic', 'brokerName', 'queueId'].map((name) => readField(value, name));
  if (typeof topic !== 'string' || typeof brokerName !== 'string' || typeof queueId !== 'number') {
    throw malformed('queue');
  }
  return { topic, brokerName, queueId };
}
