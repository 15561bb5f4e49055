import { retriedByCaller } from '../../../cluster/rpc/machine/retry-policy.ts';
import type { ServiceClient } from '../../../cluster/rpc/service-types.ts';
import { ClusterError } from '../../../base/errors.ts';
import { isTransient } from '../../../base/failures.ts';
import { hashText } from '../../../base/hash.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { runOutside } from '../../../io/nodejs/async-context.ts';
import { streams } from '../../../state/streams/feature.ts';
import { queueContract } from './queue-contract.ts';

type Client = ServiceClient<typeof queueContract.methods>;

/** One call to the leader of a job's stream. */
export type QueueCall<T> = (client: Client, options: { readonly node: string }) => Promise<T>;

/** Timeout of a call. The leader responds to a poll or a wait within three seconds. */
const callTimeoutMs = 8000;

/**
 * The name of a job's stream. A job name that is not valid for a stream is sanitized, and gets a hash to keep it
 * unique.
 */
export function jobToStream(job: string): string {
  const sanitized = job.toLowerCase().replaceAll(/[^a-z\d_-]/g, '_');
  if (sanitized === job) return `scalebus-job.${job}`;
  return `scalebus-job.${sanitized}.${[job, `${job}/${job}`].map((text) => hashText(text).toString(36)).join('-')}`;
}

/**
 * Sends this node's calls to the nodes that host the streams of jobs. A job's runs are stored in the registry at first,
 * and move to a stream once the cluster can host one.
 */
export class QueueCalls {
  readonly #host: FeatureHost;
  readonly #client: Client;
  #idCount = 0;

  constructor(host: FeatureHost) {
    this.#host = host;
    this.#client = host.clusterParts.rpc.client(queueContract);
  }

  get isRunning(): boolean {
    return this.#host.state === 'running';
  }

  /** Creates an id that is unique in the cluster, also across restarts. */
  createId(): string {
    this.#idCount += 1;
    // The epoch is higher after each restart of the node.
    return `${this.#host.name}.${this.#host.epoch.toString(36)}.${this.#idCount}`;
  }

  /** The nodes that can host a job's stream: those with a data directory and a registry. */
  listServers(): readonly string[] {
    return this.#host.clusterParts.rpc.instances(queueContract.name).map(({ node }) => node);
  }

  /**
   * Requests a stream for a job from one server after another. The first that accepts leads it, so the order differs
   * for each job to spread the load.
   */
  async move(job: string): Promise<void> {
    const rank = (node: string): number => hashText(`${node}/${job}`);
    for (const node of this.listServers().toSorted((left, right) => rank(left) - rank(right))) {
      if (await runOutside(() => this.#client.move({ job }, { node, timeoutMs: callTimeoutMs }))) return;
    }
  }

  isReplicated(stream: string): boolean {
    return (this.#host.find(streams)?.directory.find(stream)?.definition.copies ?? 1) > 1;
  }

  /**
   * Calls the leader of a stream once. One call can carry the changes of many callers, so it runs outside their async
   * contexts, and inherits none of their deadlines.
   */
  async call<T>(stream: string, call: QueueCall<T>): Promise<T> {
    const host = this.#host;
    if (host.state === 'stopped') throw new ClusterError('stopped', 'the node has stopped');
    const placement = (host.find(streams) ?? (await host.use(streams))).directory.find(stream);
    if (placement?.present !== true) {
      throw new ClusterError('unavailable', `stream ${stream} has the runs of this job, and no member serves it now`);
    }
    // Call the leader of the stream. The caller retries transient errors itself, so the RPC layer must not.
    const options = { node: placement.home, timeoutMs: callTimeoutMs, [retriedByCaller]: isTransient };
    return runOutside(() => call(this.#client, options));
  }
}
