/**
 * Lets every node find the device to which an MQTT topic belongs, so that an account that is limited to some devices
 * cannot reach the topics of others. The mapping depends on the device protocol of each broker, which declares it as a
 * list of `TopicOwner`s, such as the topic `meters/{device}/data` for the device `meter/{device}`. Brokers advertise
 * their lists through a service, and all nodes cache them.
 */
import { deviceLevels } from '../../../cluster/access/device-topics.ts';
import { type TopicOwner, TopicOwners } from '../../../cluster/access/topic-owners.ts';
import { call, defineService } from '../../../cluster/rpc/contract.ts';
import { hashText } from '../../../base/hash.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { every } from '../../../base/time/every.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import type { DeviceProtocol } from './device.ts';

/**
 * Lists the topics that a broker's protocol declares. Empty for the plain JSON protocol, whose topics every node knows.
 */
export function listBrokerTopics(protocol: DeviceProtocol | undefined): readonly TopicOwner[] {
  if (protocol === undefined || protocol.name === 'json') return [];
  const tenantTopics = new Set(protocol.forTenants?.flatMap(({ topics = [] }) => topics));
  // A topic that tenants cannot use is marked as belonging to the operator, who runs the cluster.
  return Array.from(protocol.topics ?? [], (owner) =>
    tenantTopics.has(owner) ? owner : { ...owner, isOfOperator: true },
  );
}

/**
 * Advertises a broker's topics to all nodes until the returned function is called. Every node needs them, because the
 * broker's messages reach accounts on every node.
 */
export function offerTopics(node: HostNode, protocol: DeviceProtocol | undefined): Unlisten {
  const owners = listBrokerTopics(protocol);
  if (owners.length === 0) return () => undefined;
  const offer = followTopics(node).offer(owners);
  const listAnnounced = protocol?.listAnnounced;
  if (listAnnounced === undefined) return offer.end;
  const declared = new TopicOwners(owners);
  // Some protocols let devices announce further topics at run time. Accept only those that no protocol uses already.
  // Otherwise a device could claim the topics of other devices, whose accounts would then lose access to them.
  //
  // The built-in JSON protocol uses `{product}/{device}/{level}`, and `deviceLevels` lists the values of that third
  // level.
  const isUnclaimed = ({ topic }: TopicOwner): boolean =>
    declared.findDevice(topic) === undefined && !deviceLevels.has(topic.split('/', 3)[2] ?? '');
  let lastAnnounced: readonly TopicOwner[] | undefined;
  const stopPolling = every(node.parts.clock, announcePollIntervalMs, () => {
    if (lastAnnounced === listAnnounced()) return;
    lastAnnounced = listAnnounced();
    offer.replace([...owners, ...lastAnnounced.filter(isUnclaimed)]);
  });
  return () => {
    stopPolling();
    offer.end();
  };
}

/**
 * Caches the topics of all brokers of the cluster on this node, because the permission check of a message is
 * synchronous.
 */
export function followTopics(node: HostNode): TopicCache {
  return hostOf(node).keep('topics of protocols', () => new TopicCache(node));
}

/** Handle for the advertised topics of one running broker. */
interface Advertisement {
  readonly replace: (owners: readonly TopicOwner[]) => void;
  readonly end: Unlisten;
}

/** The topics of each broker of a node. */
type NodeTopics = readonly (readonly TopicOwner[])[];

/**
 * The service through which a node advertises the topics of its brokers. The id of the node's service instance is the
 * hash of those topics. A node fetches only unknown hashes, so nodes with the same protocols never query each other.
 */
const contract = defineService('scalebus.device-topics', {
  version: '1.0.0',
  methods: { read: call<undefined, NodeTopics>({ idempotent: true }) },
});

/**
 * Fallback while the topics of some node cannot be fetched. It declares that any topic may belong to any device, so
 * that the permission checks err on the side of refusing.
 */
const fallbackTopics = [new TopicOwners([{ topic: '#', device: '*' }])];
const retryMs = 2000;
/**
 * Poll interval for topics that devices announce. Each change sends all topics of a broker to every node, so
 * announcements are batched.
 */
const announcePollIntervalMs = 500;

/**
 * Advertises the topics of this node's brokers, fetches those of the other nodes, and passes all of them to the
 * permission checks.
 */
class TopicCache {
  /** Resolves when the brokers that were already running have responded or failed to respond. */
  readonly firstFetch: Promise<unknown>;
  readonly #node: HostNode;
  readonly #localOffers = new Set<{ owners: readonly TopicOwner[] }>();
  /**
   * Compiled topics by hash. The entry of a stopped broker stays until the next broker starts, because its messages may
   * still be in flight.
   */
  readonly #topicsByHash = new Map<string, readonly TopicOwners[]>();
  /** Hashes whose topics could not be fetched from their node. */
  readonly #failedHashes = new Set<string>();
  /** This node's service instance, or `undefined` while it has no topics to advertise. */
  #registration: { readonly id: string; stop(): void } | undefined;
  #stopRetries: Unlisten | undefined;

  constructor(node: HostNode) {
    this.#node = node;
    const unlisten = hostOf(node).clusterParts.rpc.listen(({ kind, instance }) => {
      if (kind === 'added' && instance.service.name === contract.name) void this.#refresh();
    });
    node.parts.onStop('topics of protocols', async () => {
      unlisten();
      this.#stopRetries?.();
    });
    this.firstFetch = this.#refresh();
  }

  offer(owners: readonly TopicOwner[]): Advertisement {
    const offered = { owners };
    this.#localOffers.add(offered);
    this.#register();
    // A stopping node cannot register services, and its existing ones end with it.
    const register = (): void => (this.#node.state === 'running' ? this.#register() : undefined);
    return {
      replace: (next) => {
        offered.owners = next;
        register();
      },
      end: () => {
        this.#localOffers.delete(offered);
        register();
      },
    };
  }

  /** Replaces this node's service instance with one whose id is the hash of the current topics. */
  #register(): void {
    const topics = Array.from(this.#localOffers, ({ owners }) => owners);
    const [id, previousRegistration] = [toHash(topics), this.#registration];
    if (id === previousRegistration?.id) return;
    this.#registration = undefined;
    if (topics.length > 0) {
      this.#topicsByHash.set(id, compile(topics));
      const registration = this.#node.rpc.register(contract, { read: () => topics }, { id });
      this.#registration = { id, stop: () => registration.stop() };
    }
    previousRegistration?.stop();
    void this.#refresh();
  }

  /** Fetches the topics of all instances with an unknown hash, and schedules retries. Never rejects. */
  #refresh(): Promise<unknown> {
    const { rpc } = hostOf(this.#node).clusterParts;
    const instances = rpc.instances(contract);
    const ids = new Set([...instances.map(({ id }) => id), this.#registration?.id]);
    const missing = instances.filter(({ id }) => !this.#topicsByHash.has(id));
    // Topics that a broker has replaced stay in effect until their replacements have been fetched.
    if (missing.length === 0) {
      for (const id of this.#topicsByHash.keys()) if (!ids.has(id)) this.#topicsByHash.delete(id);
    }
    for (const id of this.#failedHashes) if (!ids.has(id)) this.#failedHashes.delete(id);
    this.#apply();
    const { clock, logger } = this.#node.parts;
    this.#stopRetries?.();
    this.#stopRetries = missing.length > 0 ? every(clock, retryMs, () => void this.#refresh()) : undefined;
    const reads = missing.map(async ({ id, node }) => {
      try {
        const topics = await rpc.client(contract).read(undefined, { node, timeoutMs: retryMs });
        this.#topicsByHash.set(toHash(topics), compile(topics));
      } catch (error) {
        this.#failedHashes.add(id);
        logger.info('the topics of a broker were not read; a later round retries', { node, error });
      }
      this.#apply();
    });
    return Promise.all(reads);
  }

  /** Passes the cached topics to the permission checks of this node. */
  #apply(): void {
    const hasUnfetchedTopics = [...this.#failedHashes].some((id) => !this.#topicsByHash.has(id));
    this.#node.parts.access.topics.set([
      ...[...this.#topicsByHash.values()].flat(),
      ...(hasUnfetchedTopics ? fallbackTopics : []),
    ]);
  }
}

function compile(topics: NodeTopics): readonly TopicOwners[] {
  return topics.map((owners) => new TopicOwners(owners));
}

function toHash(topics: NodeTopics): string {
  const fields = topics.map((owners) =>
    owners.map((owner) => [owner.topic, owner.device, owner.senders, owner.parentProduct]),
  );
  return (hashText(JSON.stringify(fields)) >>> 0).toString(16);
}
