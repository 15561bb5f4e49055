import { ClusterError } from '../../../../../base/errors.ts';
import type { BridgeContext } from '../../../api/bridge.ts';
import type { ConnectionPool, Host } from './connection-pool.ts';
import { jsonRequest, requestCodes, requireOk } from './frames.ts';
import { type NameServers, noTopicError } from './name-servers.ts';
import { type BrokerRoute, brokersMax, chooseBroker, type TopicRoute } from './routes.ts';

/** The topic to which an item of the bridge's `forwards` sends, with its settings. */
export interface WriteTopic {
  readonly topic: string;
  /** If true, the messages of a key wait while its broker is down. */
  readonly ordered: boolean;
  /** The field `brokers`: the names of the brokers across which keys are distributed. */
  readonly brokers: readonly string[] | undefined;
}

/** One broker of a topic. */
export interface TopicBroker {
  readonly name: string;
  /** The broker's address and number of queues, or the reason why it accepts no messages. */
  state: { readonly master: Host; readonly queues: number } | ClusterError;
  /** True if the broker has stored a message since the last one that it rejected without a clear reason. */
  hasStored: boolean;
}

export interface LinkDeps {
  readonly context: BridgeContext;
  readonly pool: ConnectionPool;
  readonly nameServers: NameServers;
  readonly clientId: string;
}

/**
 * The RocketMQ brokers to which a bridge writes one topic, and their health. `ClassicWriter` uses it to choose the
 * broker for the key of each message. With `ordered`, a broker that is down stays in the list, so that its keys wait
 * instead of moving to another broker and losing their order.
 */
export class TopicBrokers {
  readonly settings: WriteTopic;
  readonly #deps: LinkDeps;
  readonly #seenBrokers: Set<string>;
  #brokers: readonly TopicBroker[] = [];

  /** `seen` has all brokers that the topic has had so far, and outlives the link. */
  constructor(settings: WriteTopic, parts: LinkDeps, seen: Set<string>) {
    this.settings = settings;
    this.#deps = parts;
    this.#seenBrokers = seen;
  }

  get count(): number {
    return this.#brokers.length;
  }

  get errors(): ClusterError[] {
    if (this.#brokers.length === 0) return [noTopicError(this.settings.topic)];
    return this.#brokers.flatMap(({ state }) => (state instanceof ClusterError ? [state] : []));
  }

  get isUsable(): boolean {
    return this.#brokers.some(isHealthy);
  }

  /** Returns a function that maps a key to one of the current brokers, or to `undefined` while the topic has none. */
  createChooser(): (key: string) => TopicBroker | undefined {
    const targets = this.settings.ordered || !this.isUsable ? this.#brokers : this.#brokers.filter(isHealthy);
    return (key) => chooseBroker(key, targets);
  }

  /**
   * Refreshes the topic's route (its list of brokers), and tests the login at each broker. Rejects if no name server
   * has ever responded.
   */
  async check(): Promise<void> {
    const route = await this.#deps.nameServers.findRoute(this.settings.topic);
    this.#brokers = await Promise.all(
      this.#namesOf(route).map(async (name) => {
        const broker = route?.brokers.find((one) => one.name === name);
        const state = await this.#probeBroker(name, broker, route).catch((error: unknown) =>
          ClusterError.from(error, 'unavailable'),
        );
        const target = this.#brokers.find((one) => one.name === name) ?? { name, state, hasStored: false };
        target.state = state;
        return target;
      }),
    );
  }

  /**
   * Returns the brokers across which keys are distributed. For an ordered topic the list must stay stable while a
   * broker is down, so without a configured list it has all brokers that were ever seen.
   */
  #namesOf(route: TopicRoute | undefined): readonly string[] {
    const { topic, brokers, ordered } = this.settings;
    if (brokers !== undefined) return brokers;
    const writable = route?.brokers.filter(({ writeQueues }) => writeQueues > 0).map(({ name }) => name) ?? [];
    if (!ordered) return orAllBrokers(writable, route);
    if (route?.orderBrokers !== undefined) return route.orderBrokers;
    const seenCountBefore = this.#seenBrokers.size;
    for (const name of writable) if (this.#seenBrokers.size < brokersMax) this.#seenBrokers.add(name);
    if (this.#seenBrokers.size > Math.max(1, seenCountBefore)) {
      this.#deps.context.logger.warn(
        'a topic of RocketMQ has several brokers: give them in the field brokers, or keys move if the bridge starts while one is down',
        { topic, brokers: [...this.#seenBrokers] },
      );
    }
    return orAllBrokers([...this.#seenBrokers], route);
  }

  async #probeBroker(
    name: string,
    broker: BrokerRoute | undefined,
    route: TopicRoute | undefined,
  ): Promise<TopicBroker['state']> {
    const { topic } = this.settings;
    if (route === undefined) return noTopicError(topic);
    if (broker?.master === undefined || broker.writeQueues === 0) {
      const problem = broker?.master === undefined ? 'is offline' : 'may not be written';
      return new ClusterError(
        'unavailable',
        `RocketMQ: ${name} of the topic ${topic} ${problem}, and its keys wait. If that is for good, give the others in the field brokers`,
      );
    }
    await sendHeartbeat(this.#deps, broker.master);
    return { master: broker.master, queues: broker.writeQueues };
  }
}

/** Sends a heartbeat. Rejects unless the broker responds and accepts the login. */
export async function sendHeartbeat({ pool, context, clientId }: LinkDeps, master: Host): Promise<void> {
  const heartbeat = jsonRequest(requestCodes.heartbeat, {
    clientID: clientId,
    producerDataSet: [],
    consumerDataSet: [],
  });
  requireOk(await pool.query(master, heartbeat, context.sendTimeoutMs));
}

function isHealthy({ state }: TopicBroker): boolean {
  return !(state instanceof ClusterError);
}

/** Falls back to all brokers of the route, so that a read-only topic is not reported as missing. */
function orAllBrokers(names: readonly string[], route: TopicRoute | undefined): readonly string[] {
  return names.length > 0 ? names : (route?.brokers.map(({ name }) => name) ?? []);
}
