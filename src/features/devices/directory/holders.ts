/**
 * The RPC service between the nodes that run the device directory, and its client. A node has two functions there: it
 * holds the devices that are connected to it, and it owns a share of the device records. Calls about one record go to
 * its owner through placement. The calls here address a particular node or all nodes, for example to send a command to
 * a device or to revoke its logins.
 */
import { call, defineService } from '../../../cluster/rpc/contract.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { findRandom } from '../../../base/random.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { readsValueBackups } from '../../../host/upgrade-from-0.4.ts';
import type { DeviceCommandOutcome } from '../api.ts';
import type { Activity } from './activity.ts';
import { backupContract } from './backups/value-backups.ts';
import type { OutgoingCommand } from './device-record.ts';
import type { Visit } from './device-visits.ts';
import type { Eviction, NodeCalls } from './directory-calls.ts';
import { holderServiceName } from './idle-records.ts';
import type { IndexResult } from './record-index.ts';
import { type DeviceOverlap, overlapToKey } from './secrets/overlap-timers.ts';

/** Why the logins of a device are revoked. */
export type RevocationReason = 'has a new secret' | 'is disabled' | 'was removed';

/** A revocation of the logins of a device. */
export interface LoginRevocation {
  readonly name: string;
  readonly reason: RevocationReason;
  /** Time of the revocation, by the clock of the record's owner. */
  readonly atMs: number;
  /**
   * Set if a secret was rotated. The old secret then stays valid for a period, the overlap, and only the logins with it
   * are revoked when that ends. `name` is then not a device name, but the key from `overlapToKey`.
   */
  readonly overlap?: DeviceOverlap | undefined;
}

/** A removed device, with the time of the removal by the clock of the record's owner. */
export type Removal = readonly [name: string, atMs: number];

/** The topic, client and parent (`via`) through which a device's last messages arrived, as stored in its record. */
export interface LastRoute {
  readonly topic: string;
  readonly clientId?: string | undefined;
  readonly via?: string | undefined;
}

/** A device whose connection the cluster has ended, with the client and the parent that carried it. */
export interface AwaitedDevice {
  readonly name: string;
  readonly clientId: string;
  readonly via: string | undefined;
}

/** The service through which other nodes reach the devices and records of a node. */
export const holderContract = defineService(holderServiceName, {
  version: '1.0.0',
  methods: {
    command: call<{ readonly name: string; readonly order: OutgoingCommand }, DeviceCommandOutcome | undefined>(),
    relay: call<
      { readonly name: string; readonly order: OutgoingCommand; readonly route: LastRoute },
      DeviceCommandOutcome | undefined
    >(),
    evict: call<Eviction, boolean>(),
    revoke: call<LoginRevocation>({ idempotent: true }),
    // Returns the login revocations since a wall time.
    endedSince: call<number, readonly LoginRevocation[]>({ idempotent: true }),
    removals: call<readonly string[], readonly Removal[]>({ idempotent: true }),
    activity: call<string, Activity>(),
    // Whether the node holds this device.
    has: call<string, boolean>(),
    lastVersion: call<undefined, number>({ idempotent: true }),
    search: call<readonly string[], IndexResult>(),
    // Passes on a message that a second client has sent for a device that this node holds.
    visit: call<Visit, boolean>(),
    // Brings those of these devices online whose client is connected to the node.
    resume: call<readonly AwaitedDevice[]>(),
    // Makes the node reload the desired values of products and labels.
    refreshWishes: call<undefined>({ idempotent: true }),
    // Writes the values that wait for a checkpoint, and lets no later ones wait for one.
    endCheckpoints: call<undefined>({ idempotent: true }),
    list: call<NodeCalls['list'][0], NodeCalls['list'][1]>(),
    count: call<NodeCalls['count'][0], NodeCalls['count'][1]>(),
  },
});

/** Timeout of a call that a node can serve from memory. */
const responseTimeoutMs = 1000;
/** Time in which a node writes the largest number of devices that can wait for a checkpoint, at 1,000 per second. */
const checkpointTimeoutMs = 30_000;

/**
 * Client for the holders, which are the nodes to which devices are connected. Its methods reject like any service call.
 */
export class Holders {
  readonly #node: Pick<HostNode, 'rpc' | 'parts'>;
  readonly #client;

  constructor({ rpc, parts }: HostNode) {
    this.#node = { rpc, parts };
    this.#client = rpc.client(holderContract);
  }

  /** Sends a command through a node. Resolves with `undefined` if that node does not hold the device. */
  command(
    node: string,
    name: string,
    order: OutgoingCommand,
    signal?: AbortSignal,
  ): Promise<DeviceCommandOutcome | undefined> {
    // The call has a longer timeout than the command, so that a silent device is not mistaken for a silent node.
    const timeoutMs = order.timeoutMs + 2 * responseTimeoutMs;
    return this.#client.command({ name, order }, withoutUndefined({ node, signal, timeoutMs }));
  }

  /** Lists the nodes that run the directory. */
  listNodes(): readonly string[] {
    return this.#node.rpc.instances(holderContract.name).map(({ node }) => node);
  }

  /**
   * Like `command`, for a connectionless device. Resolves with `undefined` if no client of the node accepts its
   * commands.
   */
  relay(
    node: string,
    input: { readonly name: string; readonly order: OutgoingCommand; readonly route: LastRoute },
    signal?: AbortSignal,
  ): Promise<DeviceCommandOutcome | undefined> {
    return this.#client.relay(
      input,
      withoutUndefined({ node, signal, timeoutMs: input.order.timeoutMs + 2 * responseTimeoutMs }),
    );
  }

  evict(node: string, eviction: Eviction): Promise<boolean> {
    return this.#client.evict(eviction, { node });
  }

  /** Revokes the logins of a device on all nodes. Resolves with the nodes that have confirmed it. Never rejects. */
  async revoke(name: string, reason: RevocationReason, overlap?: DeviceOverlap): Promise<readonly string[]> {
    const nodes = this.listNodes();
    const atMs = this.#node.parts.clock.wallMs();
    const responses = await Promise.allSettled(
      nodes.map((node) =>
        this.#client.revoke(
          { name, reason, atMs, ...(overlap && { overlap }) },
          { node, timeoutMs: responseTimeoutMs },
        ),
      ),
    );
    return nodes.filter((_node, index) => responses[index]?.status === 'fulfilled');
  }

  /**
   * Notifies all nodes of when an old secret expires. An unreachable node catches up as with a revocation. Never
   * rejects.
   */
  async broadcastOverlap(overlap: DeviceOverlap): Promise<void> {
    await this.revoke(overlapToKey(overlap), 'has a new secret', overlap);
  }

  /**
   * Makes all nodes reload the desired values for products and labels. Resolves with false if any node fails. Never
   * rejects.
   */
  async refreshDesiredValues(): Promise<boolean> {
    const requests = this.listNodes().map((node) =>
      this.#client.refreshWishes(undefined, { node, timeoutMs: 3 * responseTimeoutMs }),
    );
    return (await Promise.allSettled(requests)).every(({ status }) => status === 'fulfilled');
  }

  /** Makes each node search for the clients of these devices. */
  async resume(devices: readonly AwaitedDevice[]): Promise<void> {
    const nodes = this.listNodes();
    await Promise.all(nodes.map((node) => this.#client.resume(devices, { node, timeoutMs: responseTimeoutMs })));
  }

  /**
   * Makes all nodes write the values that wait for a checkpoint. Never rejects: the backups of a lost node write its
   * values, and a node that has missed this call ends its checkpoints when it loads desired state.
   */
  async endCheckpoints(): Promise<void> {
    const nodes = this.#listBackupReaders();
    await Promise.allSettled(
      nodes.map((node) => this.#client.endCheckpoints(undefined, { node, timeoutMs: checkpointTimeoutMs })),
    );
  }

  /** Whether all nodes of the directory read values from the backups. */
  allReadBackups(): boolean {
    return this.#node.rpc.instances(holderContract.name).every(readsValueBackups);
  }

  /**
   * Passes a message or subscription of a second client to the node that holds the device. Resolves with true if the
   * device stays with its client there.
   */
  visit(node: string, visit: Visit): Promise<boolean> {
    return this.#client.visit(visit, { node, timeoutMs: responseTimeoutMs });
  }

  /**
   * Requests part of a page from each node. Names are spread over the nodes by hash, so each node has
   * about `limit / nodes` of a page. Requesting that mean plus three standard deviations from each nearly always fills
   * the page.
   */
  list(input: NodeCalls['list'][0], skipped: ReadonlySet<string>): ReadonlyMap<string, Promise<NodeCalls['list'][1]>> {
    const nodes = this.listNodes().filter((node) => !skipped.has(node));
    // Where there are nodes with a data directory, the others own nothing.
    const mean = input.limit / Math.min(nodes.length, this.#node.rpc.instances(backupContract.name).length || Infinity);
    const limit = Math.min(input.limit, Math.ceil(mean + 3 * Math.sqrt(mean)));
    return new Map(nodes.map((node) => [node, this.#client.list({ ...input, limit }, { node })]));
  }

  /** Requests the record counts from each node. */
  count(
    input: NodeCalls['count'][0],
    skipped: ReadonlySet<string>,
  ): ReadonlyMap<string, Promise<NodeCalls['count'][1]>> {
    const nodes = this.listNodes().filter((node) => !skipped.has(node));
    return new Map(nodes.map((node) => [node, this.#client.count(input, { node })]));
  }

  /**
   * Fetches the revocations that a node knows. Resolves with `undefined` while the node is not known to run the
   * directory.
   */
  async endedSince(node: string, sinceMs: number): Promise<readonly LoginRevocation[] | undefined> {
    return this.listNodes().includes(node) ? this.#client.endedSince(sinceMs, { node }) : undefined;
  }

  /** Queries a random node for which of these devices were removed. */
  async removals(names: readonly string[]): Promise<readonly Removal[]> {
    const node = findRandom(this.#node.parts.random, this.listNodes());
    return node === undefined ? [] : this.#client.removals(names, { node, timeoutMs: 20 * responseTimeoutMs });
  }

  /** Queries each node for its records with these index keys. */
  search(keys: readonly string[]): readonly Promise<IndexResult>[] {
    return this.listNodes().map((node) => this.#client.search(keys, { node, timeoutMs: 5 * responseTimeoutMs }));
  }

  /**
   * Fetches the highest version that a node has issued or seen. Versions order the connections and state changes of
   * devices.
   */
  lastVersion(node: string): Promise<number> {
    return this.#client.lastVersion(undefined, { node, timeoutMs: 5 * responseTimeoutMs });
  }

  /** Fetches the latest values and log lines of a device that a node has not yet sent to the record's owner. */
  activity(node: string, name: string): Promise<Activity> {
    return this.#client.activity(name, { node, timeoutMs: responseTimeoutMs });
  }

  /** Queries all nodes, with a short timeout, for the one that holds a device. Never rejects. */
  find(name: string): Promise<string | undefined> {
    return new Promise((resolve) => {
      const requests = this.#node.rpc.instances(holderContract).map(async ({ node }) => {
        if (await this.#client.has(name, { node, timeoutMs: responseTimeoutMs })) resolve(node);
      });
      // Failures are ignored, because a node that does not respond could not send a command either.
      void Promise.allSettled(requests).then(() => resolve(undefined));
    });
  }

  #listBackupReaders(): readonly string[] {
    return this.#node.rpc.instances(holderContract.name).flatMap((one) => (readsValueBackups(one) ? one.node : []));
  }
}
