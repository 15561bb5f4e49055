import { findAddress } from '../../../base/address.js';
import { ByteReader, ByteWriter, emptyBytes } from '../../../base/bytes.js';
import type { MonotonicMs } from '../../../base/clock.js';
import { atGrid } from '../../../base/time/grid.js';
import { healthOf } from '../../../host/node-health.js';
import type { FeatureHost } from '../../../host/feature.js';
import { perNode } from '../../../host/host-of.js';
import { findStoringMembers } from '../../../host/member-traits.js';
import {
  probePeersMs,
  chooseAnnouncedMs,
  chooseAvoided,
  Degradation,
  type DegradationCause,
} from '../machine/degradation.js';
import { degradedRow, syncRow } from '../placement-rows.js';

/** A cluster with at least this many nodes with a data directory must survive two concurrent failures. */
export const largeClusterNodes = 5;

const checkIntervalMs = 250;
/**
 * Time without a response after which a link counts as stuck. On a flapping network, TCP's backoff can make a link miss
 * the seconds in which the network works.
 */
const stuckLinkMs = 6000;
const noNodes: readonly string[] = [];
const causeMessages: Readonly<Record<DegradationCause, { readonly fault: string; readonly remedy: string }>> = {
  'slow-disk': { fault: 'has a slow disk', remedy: 'Check its disk, and what else uses that disk or the processor.' },
  'cut-off': { fault: 'was partitioned from all other nodes', remedy: 'Check its network.' },
};

/**
 * Tracks the degraded nodes: those that work, but would delay everybody who waits for them, because they have a slow
 * disk or were just partitioned. Placement and streams then prefer other nodes as replicas.
 *
 * Each node evaluates itself, and publishes the result as a row of the shared table `placement`, a set of key-value
 * rows that each node announces to its peers. The row is only a hint for the choice of replicas. No guarantee about
 * data depends on it, so it may be late, wrong, or unknown to an earlier release.
 */
export class DegradedNodes {
  readonly #host: FeatureHost;
  readonly #ownDegradation = new Degradation();
  #checkedAt = Number.NEGATIVE_INFINITY;
  #clearWarning: (() => void) | undefined;
  #isCheckScheduled = false;
  #announcedSyncMs = 0;

  constructor(host: FeatureHost) {
    this.#host = host;
  }

  /**
   * Checks whether this node is degraded. Features with strict (strongly consistent) data call it from their periodic
   * timers, so a node without such data needs no timer.
   */
  check(): void {
    const { environment, stopRequested } = this.#host;
    const now = environment.clock.now();
    if (now - this.#checkedAt >= checkIntervalMs / 2) this.#evaluate(now);
    if (this.#ownDegradation.cause === undefined || this.#isCheckScheduled || stopRequested.cancelled) return;
    // While degraded, use a timer of its own. The other nodes may take all data away from this one, and then no feature
    // would call `check` and notice the recovery.
    this.#isCheckScheduled = true;
    const unlisten = stopRequested.listen(
      atGrid(environment.clock, checkIntervalMs, () => {
        unlisten();
        this.#isCheckScheduled = false;
        this.check();
      }),
    );
  }

  /** The names of the degraded nodes, which may include this one. */
  list(): readonly string[] {
    const { name: self, clusterParts } = this.#host;
    const table = clusterParts.placementTable;
    const others = table.nodes().filter((node) => table.rowsOf(node).has(degradedRow));
    const names = others.length === 0 ? noNodes : others.map(({ name }) => name);
    return this.#ownDegradation.cause === undefined ? names : [...names, self];
  }

  /**
   * The degraded nodes that should not be chosen as replicas, out of the candidates from `listCandidates`. Empty unless
   * the healthy candidates are a majority and are still spread over hosts and zones.
   */
  findAvoided(listCandidates: () => readonly string[]): readonly string[] {
    const degraded = this.list();
    if (degraded.length === 0) return noNodes;
    const { membership, zoneOf } = this.#host.clusterParts;
    const hostOf = (name: string): string | undefined => findAddress(membership.findMember(name)?.address ?? '')?.host;
    return chooseAvoided(listCandidates(), degraded, [hostOf, zoneOf]);
  }

  /**
   * True if another node is still a member, but so unresponsive that this node should take over its data without
   * waiting for a handover. Its link to this node must be silent, and one of the following must apply:
   *
   * - It has announced that it is degraded, and the healthy nodes can do without it.
   * - Its link has been silent for `stuckLinkMs`, although gossip still reaches it. Its announcement cannot arrive over
   *   that link.
   *
   * A process that is merely blocked does not answer gossip either, so it does not meet the second condition. The
   * result is always false while this node is degraded itself.
   */
  isUnresponsive(name: string): boolean {
    const { links, membership } = this.#host.clusterParts;
    const unansweredMs = links.watch.measureUnresponsiveMs(name);
    if (unansweredMs === 0 || this.#ownDegradation.cause !== undefined) return false;
    if (unansweredMs >= stuckLinkMs && membership.findMember(name)?.status === 'alive') return true;
    return this.findAvoided(() => this.#listStorageNodes()).includes(name);
  }

  /** True if the cluster must survive two concurrent failures, so that two disks are not enough for any data. */
  get isLargeCluster(): boolean {
    return this.#listStorageNodes().length >= largeClusterNodes;
  }

  #listStorageNodes(): readonly string[] {
    return [this.#host.name, ...findStoringMembers(this.#host.clusterParts)];
  }

  #evaluate(now: MonotonicMs): void {
    const { storage, clusterParts } = this.#host;
    const { cause } = this.#ownDegradation;
    // How long each peer has been silent. Silence from all of them means that this node is cut off.
    const silencesMs = clusterParts.links.measureSilence(probePeersMs);
    this.#checkedAt = now;
    const speed = storage?.readSpeed?.() ?? { slowSyncs: 0, syncMs: 0 };
    this.#ownDegradation.update({ ...speed, listPeerSyncsMs: () => this.#listPeerSyncsMs(), silencesMs }, now);
    this.#announceSpeed(chooseAnnouncedMs(speed.syncMs, this.#announcedSyncMs));
    if (this.#ownDegradation.cause !== cause) this.#announceDegradation(this.#ownDegradation.cause);
    this.#updateWarning();
  }

  /**
   * The disk sync times of the other nodes with a data directory, with which this node's is compared. A node with a
   * fast disk announces none, and counts as 0.
   */
  #listPeerSyncsMs(): readonly number[] {
    const { clusterParts } = this.#host;
    return findStoringMembers(clusterParts).map((name) => {
      const member = clusterParts.membership.findMember(name);
      const row = member && clusterParts.placementTable.rowsOf(member).get(syncRow);
      return row === undefined ? 0 : new ByteReader(row).varint();
    });
  }

  #announceSpeed(syncMs: number): void {
    if (syncMs === this.#announcedSyncMs) return;
    this.#announcedSyncMs = syncMs;
    const { placementTable } = this.#host.clusterParts;
    if (syncMs === 0) return placementTable.remove(syncRow);
    const writer = new ByteWriter(8);
    writer.varint(syncMs);
    placementTable.set(syncRow, writer.take());
  }

  #announceDegradation(cause: DegradationCause | undefined): void {
    const { clusterParts, environment } = this.#host;
    if (cause === undefined) {
      clusterParts.placementTable.remove(degradedRow);
      environment.logger.info('this node is not degraded any more');
    } else {
      clusterParts.placementTable.set(degradedRow, emptyBytes);
      environment.logger.warn(`this node is degraded, because it ${causeMessages[cause].fault}`);
    }
  }

  /**
   * Raises or clears the health warning that data may have one replica less. That is so only if the others avoid this
   * node. They do not if they need it, as in a cluster of two or when all disks are slow.
   */
  #updateWarning(): void {
    const { name } = this.#host;
    const { cause } = this.#ownDegradation;
    if (cause === undefined || !this.findAvoided(() => this.#listStorageNodes()).includes(name)) {
      this.#clearWarning?.();
      return;
    }
    const { fault, remedy } = causeMessages[cause];
    this.#clearWarning = healthOf(this.#host).raise({
      check: 'degraded',
      kind: 'at-risk',
      subject: `node ${name}`,
      message: `Node ${name} ${fault}. The others do not wait for it, so strict data may have one replica less.`,
      remedy: `${remedy} The node counts again by itself when it has been well for some time.`,
    });
  }
}

/** The `DegradedNodes` instance of a node. */
export const degradedNodesOf = perNode('degraded nodes', (host) => new DegradedNodes(host));
