import { findAddress } from '../../../base/address.ts';
import { ByteReader, ByteWriter, emptyBytes } from '../../../base/bytes.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import { atGrid } from '../../../base/time/grid.ts';
import type { CpuThrottling } from '../../../io/nodejs/read-throttling.ts';
import { type Concern, type HealthFinding, healthOf } from '../../../host/node-health.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { perNode } from '../../../host/host-of.ts';
import { findStoringMembers } from '../../../host/member-traits.ts';
import { addReadinessCheck } from '../../../host/readiness.ts';
import { registry } from '../../registry/feature.ts';
import { CpuWatch } from '../cpu-watch.ts';
import {
  probePeersMs,
  chooseAnnouncedMs,
  chooseAnnouncedShare,
  chooseAvoided,
  isFarBehind,
  starvedShare,
  type CpuMeasurement,
  Degradation,
  type DegradationCause,
} from '../machine/degradation.ts';
import { cpuRow, degradedRow, type Starvation, starvationToBytes, syncRow } from '../placement-rows.ts';
import { StarvedPeers } from '../starved-peers.ts';

/** A cluster with at least this many nodes with a data directory must survive two concurrent failures. */
export const largeClusterNodes = 5;

const checkIntervalMs = 250;
/**
 * Time without a response after which a link counts as stuck. On a flapping network, TCP's backoff can make a link miss
 * the seconds in which the network works.
 */
const stuckLinkMs = 6000;
/** Time in which a starved node may hand its streams over, before their followers take them. */
const handoverMs = 4000;
/** Min time between two handovers of the registry, because its next leader may be starved too. */
const yieldIntervalMs = 5000;
const noNodes: readonly string[] = [];

interface CauseMessage {
  readonly fault: string;
  readonly remedy: string;
}

const causeMessages: Readonly<Record<DegradationCause, CauseMessage>> = {
  'slow-disk': { fault: 'has a slow disk', remedy: 'Check its disk, and what else uses that disk or the processor.' },
  'cut-off': { fault: 'was partitioned from all other nodes', remedy: 'Check its network.' },
  starved: {
    fault: 'is starved of CPU time',
    remedy:
      'Reserve a core for it, and check what else uses its machine, and whether its own code blocks in system calls.',
  },
};

/**
 * Tracks the degraded nodes: those that work, but would delay everybody who waits for them, because they have a slow
 * disk, are starved of CPU time, or were just partitioned. Placement and streams then prefer other nodes as replicas.
 *
 * Each node evaluates itself, and publishes the result as a row of the shared table `placement`, a set of key-value
 * rows that each node announces to its peers. The row is only a hint for the choice of replicas. No guarantee about
 * data depends on it, so it may be late or wrong.
 */
export class DegradedNodes {
  readonly #host: FeatureHost;
  readonly #ownDegradation = new Degradation();
  #checkedAt = Number.NEGATIVE_INFINITY;
  #clearWarning: (() => void) | undefined;
  #isCheckScheduled = false;
  #announcedSyncMs = 0;
  readonly #cpuWatch: CpuWatch;
  readonly #starvedPeers: StarvedPeers;
  /** The starved peers that the others can do without, and since when. */
  #avoidedSince = new Map<string, MonotonicMs>();
  /** The share in this node's `cpu` row; `undefined` until it has begun to measure. */
  #announcedShare: number | undefined;
  /** True while this node's `degraded` row says that it is starved. */
  #isStarvationAnnounced = false;
  /** The last measurement that found this node starved. It is fixed while announced, so that all nodes report the same. */
  #starvation: Starvation = { waitingPercent: 0, throttledPercent: 0 };
  /** The counters of the cgroup at the last measurement, while measurements follow each other. */
  #throttling: CpuThrottling | undefined;
  #yieldedAt = Number.NEGATIVE_INFINITY;

  constructor(host: FeatureHost) {
    const { clock } = host.environment;
    const { placementTable, membership } = host.clusterParts;
    this.#host = host;
    this.#cpuWatch = new CpuWatch(clock, host.stopRequested, (measurement) => this.#onCpuMeasured(measurement));
    this.#starvedPeers = new StarvedPeers(placementTable, membership, clock, () => this.#findOwnStarvation());
    placementTable.listen(() => this.#trackAvoided());
    membership.listen(() => this.#trackAvoided());
    membership.deferRefutations?.(() => this.#shouldBeRemoved());
    healthOf(host).addCheck(() => this.#findStarved(), 'degraded');
    // This includes the time of its recovery, because the node may seem well only while it has no clients.
    addReadinessCheck(host.startup, () =>
      this.#ownDegradation.cause === 'starved' && this.#isAvoided ? 'cpu: this node is starved of CPU time' : undefined,
    );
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
    return degraded.length === 0 ? noNodes : this.#chooseAvoided(listCandidates(), degraded);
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

  /** True if a node, which may be this one, is degraded and still starved of CPU time. */
  isStarved(name: string): boolean {
    return name === this.#host.name ? this.#ownDegradation.isStillStarved : this.#starvedPeers.hasRow(name);
  }

  /** The other members that are degraded and still starved of CPU time. */
  listStarvedPeers(): readonly string[] {
    return this.#starvedPeers.list().flatMap(([name]) => (this.isStarved(name) ? name : []));
  }

  /**
   * True if another node is starved of CPU time, and has had the time to hand its data over. This node should take
   * the rest. Its link is not silent, but it may be many seconds behind in reading it.
   */
  isHandoverOverdue(name: string): boolean {
    this.#trackAvoided();
    const since = this.#avoidedSince.get(name);
    if (since === undefined || this.#ownDegradation.cause !== undefined) return false;
    return this.#host.environment.clock.now() - since >= handoverMs;
  }

  /** True if the cluster must survive two concurrent failures, so that two disks are not enough for any data. */
  get isLargeCluster(): boolean {
    return this.#listStorageNodes().length >= largeClusterNodes;
  }

  #chooseAvoided(candidates: readonly string[], degraded: readonly string[]): readonly string[] {
    const { membership, zoneOf } = this.#host.clusterParts;
    const hostOf = (name: string): string | undefined => findAddress(membership.findMember(name)?.address ?? '')?.host;
    return chooseAvoided(candidates, degraded, [hostOf, zoneOf]);
  }

  /**
   * True while each turn of this node's event loop takes seconds for lack of CPU time, and the others can do without
   * it. It then needs longer to announce that it is degraded than their reports can wait. So it lets their suspicion
   * stand, and they continue as after a crash.
   */
  #shouldBeRemoved(): boolean {
    const { name: self, stopRequested } = this.#host;
    const stall = this.#cpuWatch.findStall();
    if (stall === undefined || stopRequested.cancelled) return false;
    return (
      isFarBehind(stall.waitingShare, { reachedLimitCores: 0, peerShares: this.#listPeerShares() }) &&
      this.#chooseAvoided(this.#listStorageNodes(), [...this.list(), self]).includes(self)
    );
  }

  /**
   * What this node says in its responses to gossip. That includes a stall, because the others may remove the node
   * before it can judge itself, and then no longer probe it.
   */
  #findOwnStarvation(): Starvation | undefined {
    if (this.#ownDegradation.isStillStarved) return this.#starvation;
    const stall = this.#cpuWatch.findStall();
    return stall && { waitingPercent: Math.floor(100 * stall.waitingShare), throttledPercent: 0 };
  }

  #listStorageNodes(): readonly string[] {
    return [this.#host.name, ...findStoringMembers(this.#host.clusterParts)];
  }

  /** A node begins to hand over only when it is avoided, so its time for that counts from then. */
  #trackAvoided(): void {
    const starved = this.listStarvedPeers();
    if (starved.length === 0) {
      this.#avoidedSince.clear();
      return;
    }
    const now = this.#host.environment.clock.now();
    const avoided = this.findAvoided(() => this.#listStorageNodes()).filter((name) => starved.includes(name));
    this.#avoidedSince = new Map(avoided.map((name) => [name, this.#avoidedSince.get(name) ?? now]));
  }

  #evaluate(now: MonotonicMs): void {
    const { storage, clusterParts, environment } = this.#host;
    const { cause } = this.#ownDegradation;
    // How long each peer has been silent. Silence from all of them means that this node is cut off.
    const silencesMs = clusterParts.links.measureSilence(probePeersMs);
    this.#checkedAt = now;
    this.#cpuWatch.poll();
    if (this.#announcedShare === undefined && environment.clock.cpuMs !== undefined) {
      this.#announceShare(0, environment.readThrottling?.());
    }
    const speed = storage?.readSpeed?.() ?? { slowSyncs: 0, syncMs: 0 };
    this.#ownDegradation.update({ ...speed, listPeerSyncsMs: () => this.#listPeerSyncsMs(), silencesMs }, now);
    this.#announceSpeed(chooseAnnouncedMs(speed.syncMs, this.#announcedSyncMs));
    if (this.#ownDegradation.cause !== cause) this.#announceDegradation(this.#ownDegradation.cause);
    else if (this.#ownDegradation.isStillStarved !== this.#isStarvationAnnounced) this.#setDegradedRow();
    this.#updateWarning();
    this.#yieldRegistry(now);
  }

  #onCpuMeasured(measurement: CpuMeasurement): void {
    const { waitingShare } = measurement;
    const throttling = this.#host.environment.readThrottling?.();
    const throttledPercent = measureThrottledPercent(this.#throttling, throttling);
    this.#throttling = waitingShare > 0 ? throttling : undefined;
    this.#ownDegradation.noteCpu(measurement, {
      reachedLimitCores: throttledPercent > 0 ? (throttling?.limitCores ?? 0) : 0,
      peerShares: this.#listPeerShares(),
    });
    if (waitingShare >= starvedShare && !this.#isStarvationAnnounced) {
      this.#starvation = { waitingPercent: Math.floor(100 * waitingShare), throttledPercent };
    }
    this.#announceShare(waitingShare, throttling);
    // The timers of the features may be far behind in a starved process.
    this.#checkedAt = Number.NEGATIVE_INFINITY;
    this.check();
  }

  #announceShare(waitingShare: number, throttling: CpuThrottling | undefined): void {
    const share = chooseAnnouncedShare(waitingShare, throttling?.limitCores ?? 1, this.#announcedShare);
    if (share !== this.#announcedShare) this.#setNumberRow(cpuRow, Math.floor(1000 * share));
    this.#announcedShare = share;
  }

  /** The shares in the `cpu` rows of the other nodes. Nothing is known of a node without that row. */
  #listPeerShares(): readonly number[] {
    const table = this.#host.clusterParts.placementTable;
    return table.nodes().flatMap((node) => {
      const row = table.rowsOf(node).get(cpuRow);
      return row === undefined ? [] : new ByteReader(row).varint() / 1000;
    });
  }

  /**
   * Lets another voter lead the registry. A starved leader would delay every change of a list of replicas, and so the
   * very steps by which the others stop waiting for it. A slow disk does no such harm, because the others commit.
   */
  #yieldRegistry(now: MonotonicMs): void {
    if (this.#ownDegradation.cause !== 'starved' || now - this.#yieldedAt < yieldIntervalMs) return;
    if (!this.#isAvoided) return;
    this.#yieldedAt = now;
    this.#host
      .api(registry)
      .transferLeadership()
      .catch((error: unknown) =>
        this.#host.environment.logger.warn('the registry could not be handed over', { error }),
      );
  }

  /** True if this node is degraded, and the others can do without it. */
  get #isAvoided(): boolean {
    return this.findAvoided(() => this.#listStorageNodes()).includes(this.#host.name);
  }

  /** The fsync times of the other nodes with a data directory. A fast node announces none, and counts as 0. */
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
    if (syncMs === 0) this.#host.clusterParts.placementTable.remove(syncRow);
    else this.#setNumberRow(syncRow, syncMs);
  }

  #setNumberRow(key: string, value: number): void {
    const writer = new ByteWriter(8);
    writer.varint(value);
    this.#host.clusterParts.placementTable.set(key, writer.take());
  }

  #announceDegradation(cause: DegradationCause | undefined): void {
    const { logger } = this.#host.environment;
    this.#setDegradedRow();
    this.#trackAvoided();
    if (cause === undefined) logger.info('this node is not degraded any more');
    else logger.warn(`this node is degraded, because it ${this.#describe(cause).fault}`);
  }

  /** A node that runs again is degraded like any other during its recovery, so that nothing is taken from it by force. */
  #setDegradedRow(): void {
    const { placementTable } = this.#host.clusterParts;
    const { cause, isStillStarved } = this.#ownDegradation;
    this.#isStarvationAnnounced = isStillStarved;
    if (cause === undefined) placementTable.remove(degradedRow);
    else placementTable.set(degradedRow, isStillStarved ? starvationToBytes(this.#starvation) : emptyBytes);
  }

  /**
   * Raises or clears the health warning that data may have one replica less. That is so only if the others avoid this
   * node. They do not if they need it, as in a cluster of two or when all disks are slow.
   */
  #updateWarning(): void {
    const { cause } = this.#ownDegradation;
    if (cause === undefined || !this.#isAvoided) {
      this.#clearWarning?.();
      return;
    }
    this.#clearWarning = healthOf(this.#host).raise({
      check: 'degraded',
      ...toWarning(this.#host.name, this.#describe(cause)),
    });
  }

  #describe(cause: DegradationCause): CauseMessage {
    return cause === 'starved' ? describeStarvation(this.#starvation) : causeMessages[cause];
  }

  /**
   * Reports the starved nodes that `#updateWarning` does not. If this node is starved but needed, that is a notice. A
   * starved peer may be too slow to report itself, so the healthy node with the smallest name does that too.
   */
  #findStarved(): readonly HealthFinding[] {
    const { name: self } = this.#host;
    if (this.#ownDegradation.isStarved && !this.#isAvoided) {
      const { fault, remedy } = describeStarvation(this.#starvation);
      return [{ kind: 'notice', subject: `node ${self}`, message: `Node ${self} ${fault}.`, remedy }];
    }
    const starved = this.#starvedPeers.list();
    if (starved.length === 0) return [];
    const unhealthy = new Set([...this.list(), ...starved.map(([name]) => name)]);
    const members = this.#listStorageNodes();
    if (members.toSorted().find((name) => !unhealthy.has(name)) !== self) return [];
    const avoided = this.findAvoided(() => members);
    // A node that is degraded but needed reports itself. One without a row here cannot be reached.
    return starved
      .filter(([name]) => avoided.includes(name) || !this.list().includes(name))
      .map(([name, starvation]) => toWarning(name, describeStarvation(starvation)));
  }
}

/** The percentage of the periods between two readings in which a CPU limit has stopped this process. */
function measureThrottledPercent(before: CpuThrottling | undefined, current: CpuThrottling | undefined): number {
  if (before === undefined || current === undefined || current.periods <= before.periods) return 0;
  return Math.round((100 * (current.throttledPeriods - before.throttledPeriods)) / (current.periods - before.periods));
}

function describeStarvation({ waitingPercent, throttledPercent }: Starvation): CauseMessage {
  const fault = `${causeMessages.starved.fault}: it waits for a processor ${waitingPercent} % of the time`;
  if (throttledPercent === 0) return { ...causeMessages.starved, fault };
  return {
    fault: `${fault}, and its cgroup is throttled in ${throttledPercent} % of the periods`,
    remedy: 'Raise or remove its CPU limit, such as limits.cpu in Kubernetes or CPUQuota in systemd.',
  };
}

function toWarning(name: string, { fault, remedy }: CauseMessage): Concern {
  return {
    kind: 'at-risk',
    subject: `node ${name}`,
    message: `Node ${name} ${fault}. The others do not wait for it, so strict data may have one replica less.`,
    remedy: `${remedy} The node counts again by itself when it has been well for some time.`,
  };
}

/** The `DegradedNodes` instance of a node. */
export const degradedNodesOf = perNode('degraded nodes', (host) => new DegradedNodes(host));
