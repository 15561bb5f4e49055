import { deviceLevels } from '../../../cluster/access/device-topics.js';
import { type TopicOwner, TopicOwners } from '../../../cluster/access/topic-owners.js';
import { call, defineService } from '../../../cluster/rpc/contract.js';
import { hashText } from '../../../base/hash.js';
import type { Unlisten } from '../../../base/listeners.js';
import { every } from '../../../base/time/every.js';
import type { HostNode } from '../../../host/host-node.js';
import { hostOf } from '../../../host/host-of.js';
import type { DeviceProtocol } from './device.js';

/** The topics that the protocol of a broker declares. It is empty for JSON alone, whose topics every node knows. */
export function listBrokerTopics(protocol: DeviceProtocol | undefined): readonly TopicOwner[] {
  if (protocol === undefined || protocol.name === 'json') return [];
  const shared = new Set(protocol.forTenants?.flatMap(({ topics = [] }) => topics));
  return Array.from(protocol.topics ?? [], (owner) => (shared.has(owner) ? owner : { ...owner, isOfOperator: true }));
}

/** Tells all nodes the topics of a broker, until the returned function is called. Its messages reach the accounts at each node. */
export function offerTopics(node: HostNode, protocol: DeviceProtocol | undefined): Unlisten {
  const owners = listBrokerTopics(protocol);
  if (owners.length === 0) return () => undefined;
  const offer = followTopics(node).offer(owners);
  const listAnnounced = protocol?.listAnnounced;
  if (listAnnounced === undefined) return offer.end;
  const declared = new TopicOwners(owners);
  // Otherwise a device could hide the topics of another protocol from the accounts of their devices.
  const isFree = ({ topic }: TopicOwner): boolean =>
    declared.findDevice(topic) === undefined && !deviceLevels.has(topic.split('/', 3)[2] ?? '');
  let offered: readonly TopicOwner[] | undefined;
  const stopLooking = every(node.parts.clock, announcedMs, () => {
    if (offered === listAnnounced()) return;
    offered = listAnnounced();
    offer.replace([...owners, ...offered.filter(isFree)]);
  });
  return () => {
    stopLooking();
    offer.end();
  };
}

/** Keeps the topics of all brokers of the cluster on this node, because the check of a message cannot wait. */
export function followTopics(node: HostNode): TopicFollower {
  return hostOf(node).keep('topics of protocols', () => new TopicFollower(node));
}

/** The topics of one broker, as long as it runs. */
interface Offer {
  readonly replace: (owners: readonly TopicOwner[]) => void;
  readonly end: Unlisten;
}

/** The topics of each broker of a node. */
type NodeTopics = readonly (readonly TopicOwner[])[];

/** The id of an instance is the hash of its answer, so nodes with the same protocols need not ask each other. */
const contract = defineService('scalebus.device-topics', {
  version: '1.0.0',
  methods: { read: call<undefined, NodeTopics>({ idempotent: true }) },
});

/** While a node fails to answer, each topic may belong to any device. */
const unread = [new TopicOwners([{ topic: '#', device: '*' }])];
const retryMs = 2000;
/** Each change sends all topics of a broker to each node, so the announcements of this time travel together. */
const announcedMs = 500;

class TopicFollower {
  /** Resolves when the brokers that ran before this node have answered or failed to. */
  readonly firstRound: Promise<unknown>;
  readonly #node: HostNode;
  readonly #own = new Set<{ owners: readonly TopicOwner[] }>();
  /** By hash. An entry stays until the next broker starts, because messages of its broker may still be on their way. */
  readonly #known = new Map<string, readonly TopicOwners[]>();
  /** The hashes whose node has failed to answer. */
  readonly #failed = new Set<string>();
  #registration: { readonly id: string; stop(): void } | undefined;
  #stopRetries: Unlisten | undefined;

  constructor(node: HostNode) {
    this.#node = node;
    const unlisten = hostOf(node).clusterParts.rpc.listen(({ kind, instance }) => {
      if (kind === 'added' && instance.service.name === contract.name) void this.#follow();
    });
    node.parts.onStop('topics of protocols', async () => {
      unlisten();
      this.#stopRetries?.();
    });
    this.firstRound = this.#follow();
  }

  offer(owners: readonly TopicOwner[]): Offer {
    const offered = { owners };
    this.#own.add(offered);
    this.#register();
    // A node that stops can register nothing, and its services end with it.
    const register = (): void => (this.#node.state === 'running' ? this.#register() : undefined);
    return {
      replace: (next) => {
        offered.owners = next;
        register();
      },
      end: () => {
        this.#own.delete(offered);
        register();
      },
    };
  }

  #register(): void {
    const topics = Array.from(this.#own, ({ owners }) => owners);
    const [id, earlier] = [toHash(topics), this.#registration];
    if (id === earlier?.id) return;
    this.#registration = undefined;
    if (topics.length > 0) {
      this.#known.set(id, compile(topics));
      const registration = this.#node.rpc.register(contract, { read: () => topics }, { id });
      this.#registration = { id, stop: () => registration.stop() };
    }
    earlier?.stop();
    void this.#follow();
  }

  /** Never rejects. */
  #follow(): Promise<unknown> {
    const { rpc } = hostOf(this.#node).clusterParts;
    const instances = rpc.instances(contract);
    const ids = new Set([...instances.map(({ id }) => id), this.#registration?.id]);
    const missing = instances.filter(({ id }) => !this.#known.has(id));
    // Topics that a broker has replaced hold until their successors are here.
    if (missing.length === 0) for (const id of this.#known.keys()) if (!ids.has(id)) this.#known.delete(id);
    for (const id of this.#failed) if (!ids.has(id)) this.#failed.delete(id);
    this.#apply();
    const { clock, logger } = this.#node.parts;
    this.#stopRetries?.();
    this.#stopRetries = missing.length > 0 ? every(clock, retryMs, () => void this.#follow()) : undefined;
    const reads = missing.map(async ({ id, node }) => {
      try {
        const topics = await rpc.client(contract).read(undefined, { node, timeoutMs: retryMs });
        this.#known.set(toHash(topics), compile(topics));
      } catch (error) {
        this.#failed.add(id);
        logger.info('the topics of a broker were not read; a later round retries', { node, error });
      }
      this.#apply();
    });
    return Promise.all(reads);
  }

  #apply(): void {
    const isUnread = [...this.#failed].some((id) => !this.#known.has(id));
    this.#node.parts.access.topics.set([...[...this.#known.values()].flat(), ...(isUnread ? unread : [])]);
  }
}

function compile(topics: NodeTopics): readonly TopicOwners[] {
  return topics.map((owners) => new TopicOwners(owners));
}

function toHash(topics: NodeTopics): string {
  const fields = topics.map((owners) => owners.map((one) => [one.topic, one.device, one.senders, one.parentProduct]));
  return (hashText(JSON.stringify(fields)) >>> 0).toString(16);
}
