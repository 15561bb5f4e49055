import { call, defineService } from '../../../cluster/rpc/contract.js';
import { withoutUndefined } from '../../../base/option-checks.js';
import { findRandom } from '../../../base/random.js';
import { byMethod, findCapable, findLacking } from '../../../host/capabilities.js';
import type { HostNode } from '../../../host/host-node.js';
import type { DeviceCommandOutcome } from '../api.js';
import type { Activity } from './activity.js';
import type { Order } from './device-record.js';
import type { Visit } from './device-visits.js';
import type { Eviction, NodeCalls } from './directory-calls.js';
import type { IndexAnswer } from './record-index.js';
import { type DeviceOverlap, overlapToKey } from './secrets/overlap-ends.js';

/** Why the logins of a device end. */
export type LoginEnd = 'has a new secret' | 'is disabled' | 'was removed';

/** A change of a device that has ended its logins. */
export interface EndedLogin {
  readonly name: string;
  readonly reason: LoginEnd;
  /** By the clock of the owner of its record. */
  readonly atMs: number;
  /** The logins end later, and only those of old secrets. `name` is then the key of this. */
  readonly overlap?: DeviceOverlap | undefined;
}

/** A device that was removed, by the clock of the owner of its record. */
export type Removal = readonly [name: string, atMs: number];

/** How the messages of a device came, as its claim has it. */
export interface LastRoute {
  readonly topic: string;
  readonly clientId?: string | undefined;
  readonly via?: string | undefined;
}

/** Lets other nodes reach the devices of a node. */
export const holderContract = defineService('scalebus.device-holder', {
  version: '1.0.0',
  methods: {
    command: call<{ readonly name: string; readonly order: Order }, DeviceCommandOutcome | undefined>(),
    relay: call<
      { readonly name: string; readonly order: Order; readonly route: LastRoute },
      DeviceCommandOutcome | undefined
    >(),
    evict: call<Eviction, boolean>(),
    /** Earlier builds give no time. */
    revoke: call<Omit<EndedLogin, 'atMs'> & { readonly atMs?: number }>({ idempotent: true }),
    endedSince: call<number, readonly EndedLogin[]>({ idempotent: true }),
    removals: call<readonly string[], readonly Removal[]>({ idempotent: true }),
    activity: call<string, Activity>(),
    has: call<string, boolean>(),
    lastVersion: call<undefined, number>({ idempotent: true }),
    search: call<readonly string[], IndexAnswer>(),
    visit: call<Visit, boolean>(),
    refreshWishes: call<undefined>({ idempotent: true }),
    list: call<NodeCalls['list'][0], NodeCalls['list'][1]>(),
    count: call<NodeCalls['count'][0], NodeCalls['count'][1]>(),
  },
});

/** Time for a node to answer from its memory. */
const answerMs = 1000;

/** The way to the nodes that have devices. The methods reject like a call of a service. */
export class Holders {
  readonly #node: Pick<HostNode, 'rpc' | 'bus' | 'parts'>;
  readonly #client;

  constructor({ rpc, bus, parts }: HostNode) {
    this.#node = { rpc, bus, parts };
    this.#client = rpc.client(holderContract);
  }

  /** `undefined` if the node does not have the device. */
  command(node: string, name: string, order: Order, signal?: AbortSignal): Promise<DeviceCommandOutcome | undefined> {
    // The device's node ends the wait, so that a silent device is not mistaken for a silent node.
    const timeoutMs = order.timeoutMs + 2 * answerMs;
    return this.#client.command({ name, order }, withoutUndefined({ node, signal, timeoutMs }));
  }

  /** The nodes that know `relay`. */
  listRelays(): readonly string[] {
    return this.#nodesWith('relay');
  }

  /** Like `command`, for a device without a connection. `undefined` if no client of the node takes its commands. */
  relay(
    node: string,
    input: { readonly name: string; readonly order: Order; readonly route: LastRoute },
    signal?: AbortSignal,
  ): Promise<DeviceCommandOutcome | undefined> {
    return this.#client.relay(
      input,
      withoutUndefined({ node, signal, timeoutMs: input.order.timeoutMs + 2 * answerMs }),
    );
  }

  evict(node: string, eviction: Eviction): Promise<boolean> {
    return this.#client.evict(eviction, { node });
  }

  /** Ends the logins of a device on all nodes. Resolves with the nodes that have done it. Never rejects. */
  async revoke(name: string, reason: LoginEnd, overlap?: DeviceOverlap): Promise<readonly string[]> {
    const nodes = this.#nodesWith('revoke');
    const atMs = this.#node.parts.clock.wallMs();
    const answers = await Promise.allSettled(
      nodes.map((node) =>
        this.#client.revoke({ name, reason, atMs, ...(overlap && { overlap }) }, { node, timeoutMs: answerMs }),
      ),
    );
    return nodes.filter((_node, index) => answers[index]?.status === 'fulfilled');
  }

  /** Tells all nodes when an old secret ends. A node that is out of reach learns it like a revocation. Never rejects. */
  async tellOverlap(overlap: DeviceOverlap): Promise<void> {
    await this.revoke(overlapToKey(overlap), 'has a new secret', overlap);
  }

  /** Lets all nodes read the wishes for products and labels again. Resolves with false if one has not done it. Never rejects. */
  async refreshWishes(): Promise<boolean> {
    const asked = this.#nodesWith('refreshWishes').map((node) =>
      this.#client.refreshWishes(undefined, { node, timeoutMs: 3 * answerMs }),
    );
    return (await Promise.allSettled(asked)).every(({ status }) => status === 'fulfilled');
  }

  /** The nodes that keep device records and do not know desired state. */
  listWithoutWishes(): readonly string[] {
    return findLacking(this.#node.rpc.instances(holderContract.name), byMethod('refreshWishes'));
  }

  /** Says whether a node keeps a device although another client wants it. */
  visit(node: string, visit: Visit): Promise<boolean> {
    const options = { node, timeoutMs: answerMs };
    if (this.#nodesWith('visit').includes(node)) return this.#client.visit(visit, options);
    // An older node could not take the reply.
    return visit.hasConnection && !visit.reply ? this.#client.has(visit.name, options) : Promise.resolve(false);
  }

  /** Asks each node that can for its part of a page. The slots spread the names evenly, so three standard deviations more nearly always fill the page. */
  list(input: NodeCalls['list'][0]): readonly Promise<NodeCalls['list'][1]>[] {
    const nodes = this.#nodesWith('list');
    const mean = input.limit / nodes.length;
    const limit = Math.min(input.limit, Math.ceil(mean + 3 * Math.sqrt(mean)));
    return nodes.map((node) => this.#client.list({ ...input, limit }, { node }));
  }

  /** Asks each node that can for the counts of its records. */
  count(input: NodeCalls['count'][0]): readonly Promise<NodeCalls['count'][1]>[] {
    return this.#nodesWith('count').map((node) => this.#client.count(input, { node }));
  }

  /** The logins whose end a node has heard of. `undefined` while it is not known to have a directory. */
  async endedSince(node: string, sinceMs: number): Promise<readonly EndedLogin[] | undefined> {
    const instance = this.#node.rpc.instances(holderContract.name).find((one) => one.node === node);
    if (instance === undefined) return undefined;
    return 'endedSince' in instance.service.methods ? this.#client.endedSince(sinceMs, { node }) : [];
  }

  /** Asks one node which of these devices were removed. Finds none if no node can tell. */
  async removals(names: readonly string[]): Promise<readonly Removal[]> {
    const nodes = this.#nodesWith('removals');
    const node = findRandom(this.#node.parts.random, nodes);
    return node === undefined ? [] : this.#client.removals(names, { node, timeoutMs: 20 * answerMs });
  }

  /** Asks each node that can for its records with these keys. */
  search(keys: readonly string[]): { readonly asked: readonly Promise<IndexAnswer>[]; readonly hasOldNodes: boolean } {
    const nodes = this.#nodesWith('search');
    const asked = nodes.map((node) => this.#client.search(keys, { node, timeoutMs: 5 * answerMs }));
    return { asked, hasOldNodes: nodes.length < this.#nodesWith('has').length };
  }

  /** The nodes that know `lastVersion`. */
  listVersioned(): readonly string[] {
    return this.#nodesWith('lastVersion');
  }

  /** See `Versions.last`. */
  lastVersion(node: string): Promise<number> {
    return this.#client.lastVersion(undefined, { node, timeoutMs: 5 * answerMs });
  }

  /** What the node has not told the owner yet. */
  activity(node: string, name: string): Promise<Activity> {
    return this.#client.activity(name, { node, timeoutMs: answerMs });
  }

  /** Says whether a node without the directory answers a command topic. */
  hasOldResponder(topic: string): boolean {
    const holders = new Set(this.#node.rpc.instances(holderContract).map(({ node }) => node));
    return this.#node.bus.explain(topic).responders.some(({ node }) => !holders.has(node));
  }

  /** Asks all nodes, for a short time, which one has a device. Never rejects. */
  find(name: string): Promise<string | undefined> {
    return new Promise((resolve) => {
      const asked = this.#node.rpc.instances(holderContract).map(async ({ node }) => {
        if (await this.#client.has(name, { node, timeoutMs: answerMs })) resolve(node);
      });
      // A node that does not answer could not send a command either.
      void Promise.allSettled(asked).then(() => resolve(undefined));
    });
  }

  /** Nodes of earlier releases lack some methods. */
  #nodesWith(method: keyof typeof holderContract.methods): readonly string[] {
    return findCapable(this.#node.rpc.instances(holderContract.name), byMethod(method));
  }
}
