/**
 * Parses the routes of RocketMQ topics, which list their brokers and queues. It also maps the key of a message to a
 * queue, so that the key keeps its order, and divides the queues among the members of a consumer group.
 */
import { readField } from '../../../../../base/errors.ts';
import { hashText } from '../../../../../base/hash.ts';
import type { Host } from './connection-pool.ts';
import { malformed, readJson, readList } from './frames.ts';

/** The queues of a topic on one broker. The number of read or write queues is 0 without the respective permission. */
export interface BrokerRoute {
  readonly name: string;
  /** Undefined while only slaves run. */
  readonly master: Host | undefined;
  readonly readQueues: number;
  readonly writeQueues: number;
}

/** A name server's information about a topic. */
export interface TopicRoute {
  /** Sorted by name. */
  readonly brokers: readonly BrokerRoute[];
  /**
   * The brokers of an ordered topic, including dead ones. Only a name server with `orderMessageEnable` returns them.
   */
  readonly orderBrokers: readonly string[] | undefined;
}

/** A queue, with the field names that RocketMQ uses. */
export interface Queue {
  readonly topic: string;
  readonly brokerName: string;
  readonly queueId: number;
}

/** Maximum number of brokers of one topic. */
export const brokersMax = 1000;
const queuesMax = 65_536;
const mayRead = 4;
const mayWrite = 2;

/** Parses a route. Throws `protocol`. */
export function readRoute(bytes: Uint8Array): TopicRoute {
  const route = readJson(bytes, 'route');
  const masters = new Map(
    readList(route, 'brokerDatas').map((broker) => [
      readField(broker, 'brokerName'),
      // The broker with the id 0 is the master.
      readField(readField(broker, 'brokerAddrs'), '0'),
    ]),
  );
  const brokers = readList(route, 'queueDatas').map((queues): BrokerRoute => {
    const name = readField(queues, 'brokerName');
    if (typeof name !== 'string') throw malformed('route');
    const permissions = readCount(queues, 'perm');
    const master = masters.get(name);
    return {
      name,
      master: master === undefined ? undefined : readHost(master),
      readQueues: (permissions & mayRead) === 0 ? 0 : readCount(queues, 'readQueueNums'),
      writeQueues: (permissions & mayWrite) === 0 ? 0 : readCount(queues, 'writeQueueNums'),
    };
  });
  // The value has the form `broker-a:4;broker-b:4`, with the number of queues after each name.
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

/**
 * Chooses the broker of a key by rendezvous hashing. The result does not depend on the order of the list, and adding a
 * broker only moves keys to that broker.
 */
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

/** Chooses the queue of a key on its broker. */
export function chooseQueue(key: string, queues: number): number {
  return (hashText(key) >>> 0) % queues;
}

/**
 * Returns the queues that a member reads. No server decides this: each member sorts the queues and the members, and
 * takes its range of queues, as Java's default strategy does. After a move, a broker may list a member twice until it
 * notices the dead connection. The member then gets both ranges.
 */
export function shareOf(topic: string, route: TopicRoute, members: readonly string[], self: string): Queue[] {
  const queues = route.brokers.flatMap(({ name, readQueues }) =>
    Array.from({ length: readQueues }, (_, queueId) => ({ topic, brokerName: name, queueId })),
  );
  const startOf = (memberIndex: number): number =>
    memberIndex * Math.floor(queues.length / members.length) + Math.min(memberIndex, queues.length % members.length);
  return members
    .toSorted()
    .flatMap((member, memberIndex) =>
      member === self ? queues.slice(startOf(memberIndex), startOf(memberIndex + 1)) : [],
    );
}

/** Formats a queue, as a map key and for log messages. */
export function queueToString({ topic, brokerName, queueId }: Queue): string {
  return `${topic}/${brokerName}/${queueId}`;
}

/** Parses a queue from JSON. Throws `protocol`. */
export function readQueue(value: unknown): Queue {
  const [topic, brokerName, queueId] = ['topic', 'brokerName', 'queueId'].map((name) => readField(value, name));
  if (typeof topic !== 'string' || typeof brokerName !== 'string' || typeof queueId !== 'number') {
    throw malformed('queue');
  }
  return { topic, brokerName, queueId };
}
