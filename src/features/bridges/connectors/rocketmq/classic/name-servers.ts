import { ClusterError } from '../../../../../base/errors.ts';
import { LimitedLog } from '../../../../../base/limited-log.ts';
import type { BridgeContext, BridgeServer } from '../../../api/bridge.ts';
import { hostToString } from '../../clients.ts';
import { ConnectionPool, type Host } from './connection-pool.ts';
import { responseCodes, requestCodes, requireOk } from './frames.ts';
import { readRoute, type TopicRoute } from './routes.ts';

const defaultPort = 9876;

/**
 * Fetches the routes of topics from the RocketMQ name servers in one server address of a bridge. A route lists the
 * brokers and queues of a topic. Name servers do not synchronise with each other, so one may miss a topic that another
 * one knows.
 */
export class NameServers {
  readonly #pool: ConnectionPool;
  readonly #timeoutMs: number;
  readonly #log: LimitedLog;
  readonly #context: BridgeContext;
  readonly #routes = new Map<string, TopicRoute>();
  /** The name servers in the order in which they are tried. One that fails moves to the end. */
  #hosts: readonly Host[];
  #hasResponded = false;

  constructor(server: BridgeServer, context: BridgeContext) {
    this.#pool = new ConnectionPool(server, context);
    this.#context = context;
    this.#hosts = server.hosts.map(({ host, port = defaultPort }) => ({ host, port }));
    // Unresponsive name servers must leave time for the others, and for the brokers.
    this.#timeoutMs = Math.ceil(context.connectTimeoutMs / 2 / this.#hosts.length);
    this.#log = new LimitedLog(context.logger, context.clock, 1);
  }

  /**
   * Resolves with the route of a topic, or `undefined` if no name server knows it. The last route of this link is
   * cached until there is a new one, because brokers work without name servers, and a name server that has just started
   * knows nothing. Rejects if no name server has ever responded.
   */
  async findRoute(topic: string): Promise<TopicRoute | undefined> {
    const errors: unknown[] = [];
    for (const host of this.#hosts) {
      try {
        const route = await this.#fetchRoute(host, topic);
        this.#hasResponded = true;
        if (route === undefined) continue;
        this.#routes.set(topic, route);
        return route;
      } catch (error) {
        errors.push(error);
        this.#hosts = [...this.#hosts.filter((other) => other !== host), host];
      }
    }
    const [error] = errors;
    if (!this.#hasResponded) throw error;
    if (errors.length === this.#hosts.length && !this.#context.cancel.cancelled) {
      this.#log.warn('no name server of RocketMQ answers; a bridge keeps the routes that it has', { topic, error });
    }
    return this.#routes.get(topic);
  }

  close(): void {
    this.#pool.close();
  }

  async #fetchRoute(host: Host, topic: string): Promise<TopicRoute | undefined> {
    const response = await this.#pool.call(host, { code: requestCodes.route, fields: { topic } }, this.#timeoutMs);
    if (response.code === responseCodes.noTopic) return undefined;
    if (response.code === responseCodes.notSupported) {
      throw new ClusterError(
        'unavailable',
        `${hostToString(host)} is not a name server: give port ${defaultPort}, not a broker`,
      );
    }
    return readRoute(requireOk(response).body);
  }
}

/** The error for a topic without a route. */
export function noTopicError(topic: string): ClusterError {
  return new ClusterError('unavailable', `RocketMQ has no topic ${topic}: create it, or start its broker`);
}
