import { findRandom } from '../../../../src/base/random.ts';
import { NodePlacement } from '../../../../src/state/placement/node-placement.ts';
import { beginStarvation } from '../../gray-failures.ts';
import { type PlacedCluster, sessionMs } from './placed-cluster.ts';
import type { PlacementClients } from './placement-clients.ts';

/**
 * A scripted sequence of faults, applied to a stable cluster with calls in flight. It must leave at least two nodes and
 * a healthy network.
 */
export type Schedule = (cluster: PlacedCluster, clients: PlacementClients) => Promise<void>;

/**
 * The fault schedules of the placement scenario, by name. Each targets rules of `docs/internals/placement.md`, which
 * its comment states. Placement hashes the keys of a role (one kind of keys) into slots. Each slot has an owner node,
 * and followers that hold its replicas. A strict role claims its slots in the registry so that they never have two
 * owners, while a non-strict one continues on both sides of a partition and merges afterwards.
 *
 * The scenario starts a schedule on a stable cluster while `PlacementClients` make calls, and waits for the cluster to
 * stabilize afterwards. A schedule only injects faults: `PlacementChecker` detects the violations from the responses. A
 * schedule that does not apply to the cluster's configuration returns immediately.
 */
export const schedules: Readonly<Record<string, Schedule>> = {
  /**
   * Kills a node. No change that a client has seen may be lost, so an owner must not respond with a change before its
   * follower has it. The node may restart before the others have detected its failure.
   */
  async kill(cluster, clients) {
    const { faults } = cluster.sim.network;
    const name = cluster.pick();
    const isSilent = cluster.random.below(2) === 0;
    if (isSilent) {
      // Isolate the node first, so that its last changes never leave the machine.
      faults.isolate(name);
      for (let round = 0; round < 3; round += 1) {
        clients.call(12);
        await cluster.pass(50);
      }
    }
    cluster.kill(name, isSilent ? 'power' : 'reset');
    faults.heal();
    await cluster.pass(2000);
    if (cluster.nodes.size < 2 || cluster.random.below(2) === 0) await cluster.start(name);
  },

  /**
   * A new node whose only seed (the node through which it joins) dies must not take over slots as if they were empty.
   */
  async seedDies(cluster, clients) {
    const { faults } = cluster.sim.network;
    const { unusedMachine } = cluster;
    const seed = cluster.pick();
    if (unusedMachine === undefined) return;
    // The new node learns of the other members, but may be unable to reach them yet.
    const isCut = cluster.random.below(2) === 0;
    if (isCut) for (const name of cluster.names) if (name !== seed) faults.cut(name, unusedMachine);
    await cluster.start(unusedMachine, [seed]);
    await cluster.pass(5);
    if (cluster.random.below(2) === 0) cluster.kill(seed, 'reset');
    else await cluster.stop(seed);
    // If the seed has handed slots to the new node, their owner now cannot reach any other node, which is a partition.
    const hasSlots = [...(cluster.nodes.get(unusedMachine)?.role.owned() ?? [])].length > 0;
    if (isCut && hasSlots && !cluster.config.isStrict) cluster.checker.allowsMultipleOwners = true;
    clients.call(10);
    await cluster.pass(1500);
    faults.heal();
  },

  /**
   * Pauses a node, and may add another one meanwhile. An owner serves its slots only while other nodes grant it a
   * lease. When it resumes, its slots may have new owners, so it must not serve them on the strength of a lease from
   * the new node.
   */
  async pause(cluster) {
    const name = cluster.pick();
    const durationMs = 300 + cluster.random.below(cluster.random.below(2) === 0 ? 2000 : 12_000);
    const endMs = pauseNode(cluster, name, durationMs);
    await cluster.pass(durationMs);
    if (cluster.random.below(2) === 0) await addNode(cluster, [cluster.pick(name)]);
    await passUntil(cluster, endMs);
  },

  /** A paused node whose peers were all replaced must not conclude that it is alone. */
  async peersReplaced(cluster) {
    if (cluster.nodes.size < 3) await addNode(cluster);
    await cluster.awaitStable();
    const name = cluster.pick();
    const endMs = pauseNode(cluster, name, 16_000);
    await cluster.sim.pass(12_000);
    for (const other of cluster.names.filter((one) => one !== name)) {
      await cluster.stop(other);
      await cluster.start(other);
      await cluster.sim.pass(1500);
    }
    await passUntil(cluster, endMs);
  },

  /** Restarts all nodes. The first one to come back must wait for the nodes that its data directory lists. */
  async powerFailure(cluster) {
    if (!cluster.config.isStored) return;
    const { names } = cluster;
    const isGraceful = cluster.random.below(3) === 0;
    if (isGraceful) for (const name of names) await cluster.stop(name);
    else for (const name of names) cluster.kill(name, 'power');
    // Nodes that left one by one missed the later changes, and wait for the nodes that stayed longer.
    for (const name of cluster.random.below(2) === 0 ? names : names.toReversed()) {
      await cluster.start(name);
      await cluster.pass(cluster.nodes.size === 1 ? 3000 : 300);
    }
  },

  /**
   * All sides of a partition change and delete records. With three sides, pairwise merging would resurrect deleted
   * records.
   */
  async partition(cluster, clients) {
    const { faults } = cluster.sim.network;
    const sides: string[][] = [[], [], []];
    const partCount = 2 + cluster.random.below(2);
    const first = cluster.random.below(partCount);
    for (const [index, name] of cluster.names.entries()) sides[(first + index) % partCount]?.push(name);
    cluster.allowSplit();
    faults.partition(...sides);
    if (cluster.random.below(4) > 0) for (const name of sides.slice(1).flat()) cluster.registry.cutOff(name);
    const hasNoticedPartition = (): boolean =>
      sides.every((part) => part.every((name) => cluster.sim.node(name).members().length === part.length));
    const seconds = cluster.random.below(3) === 0 ? cluster.random.below(8) : 60;
    for (let second = 0; second < seconds && !hasNoticedPartition(); second += 1) await cluster.sim.pass(1000);
    clients.call(20);
    await cluster.pass(4000);
    faults.heal();
    for (const name of cluster.names) cluster.registry.reconnect(name);
  },

  /**
   * A cut link loses changes and responses. A third node relays requests, and neither end of the link may take over the
   * slots of the other.
   */
  async cutLink(cluster) {
    const { faults } = cluster.sim.network;
    const from = cluster.pick();
    if (cluster.nodes.size === 2) cluster.allowSplit();
    faults.cut(from, cluster.pick(from));
    await cluster.pass(12_000);
    if (cluster.nodes.size > 2 && cluster.random.below(2) === 0) await addNode(cluster);
    await cluster.pass(8000);
    faults.heal();
  },

  /**
   * Slows down the disk and the network of a node. Data that was sent to fill a replica then arrives late, when other
   * nodes may have been chosen to hold that replica, and must do no harm.
   */
  async slowNode(cluster, clients) {
    const { faults } = cluster.sim.network;
    const name = cluster.pick();
    const disk = cluster.sim.disk(name).faults;
    const { delayMaxMs } = disk;
    disk.delayMaxMs = cluster.random.below(3000);
    faults.setEdge(name, cluster.pick(name), { delayMaxMs: 1 + cluster.random.below(400) });
    clients.call(10);
    await cluster.pass(7000);
    disk.delayMaxMs = delayMaxMs;
    faults.clearEdges();
    await cluster.sim.pass(3000);
  },

  /** A node joins, and another one fails or joins while the slots are moving. */
  async duringHandover(cluster, clients) {
    await addNode(cluster);
    const isMoving = (): boolean =>
      [...cluster.nodes.values()].some(({ placement }) => placement.info()[0]?.moving !== 0);
    // Wait until slots begin to move, which is expected about 5 s after the join.
    await cluster.sim.pass(4900);
    await cluster.sim.simulator.runUntil(isMoving, 600);
    clients.call(10);
    await cluster.pass(cluster.config.isStored ? 40 : 8);
    if (cluster.random.below(4) === 0) await addNode(cluster);
    else cluster.kill(cluster.pick(), 'reset');
  },

  /** Restarts the nodes gracefully, one at a time. No call may fail. */
  async rollingRestart(cluster, clients) {
    // If an earlier schedule has cut a link (`piecesHeld` counts the data that it delayed), a TCP connection may still
    // be stalled until its next retransmission, and would make calls fail. The stall lasts at most as long as the cut
    // did, so waiting for as long as the run has lasted so far is enough.
    if (cluster.sim.network.faults.counts.piecesHeld > 0) await cluster.sim.pass(cluster.sim.simulator.now());
    if (cluster.config.isStrict && cluster.nodes.size < 3) await addNode(cluster);
    await cluster.awaitStable();
    cluster.expectsSuccess = true;
    for (const name of cluster.names) {
      clients.call(10);
      await cluster.pass(2);
      await cluster.stop(name);
      await cluster.start(name);
      await cluster.awaitStable();
    }
    await cluster.sim.pass(500);
    cluster.expectsSuccess = false;
  },

  /**
   * A strict owner whose registry session was lost must claim each slot again, even if the registry is reachable again
   * immediately. Other nodes may reconnect before it.
   */
  async sessionLost(cluster, clients) {
    if (!cluster.config.isStrict) return;
    const names = cluster.random.below(2) === 0 ? [cluster.pick()] : cluster.names;
    for (const name of names) cluster.registry.cutOff(name);
    await cluster.pass(2 * sessionMs, sessionMs / 2);
    for (const name of names) {
      cluster.registry.reconnect(name);
      clients.call(8);
      await cluster.pass(4000);
    }
    await cluster.sim.pass(sessionMs);
  },

  /** With three replicas, two of five nodes may fail concurrently or in sequence, and may return with empty disks. */
  async twoFail(cluster, clients) {
    const { random, sim } = cluster;
    if (cluster.config.copies < 3) return;
    while (cluster.unusedMachine !== undefined) await addNode(cluster);
    await cluster.awaitStable();
    const first = cluster.pick();
    const victims = [first, cluster.pick(first)];
    for (const name of victims) {
      clients.call(12);
      await cluster.pass(random.below(2) === 0 ? 5 : 3000);
      cluster.kill(name, random.below(2) === 0 ? 'power' : 'reset');
      if (random.below(2) === 0) sim.disk(name).erase();
    }
    clients.call(12);
    await cluster.pass(4000);
    for (const name of victims) if (random.below(3) > 0) await cluster.start(name);
  },

  /**
   * Changes `strict` and `copies` in a rolling restart. One node may crash instead of stopping, even during the change
   * of mode.
   */
  async redefined(cluster, clients) {
    const { random, config: kind } = cluster;
    if (cluster.nodes.size < 3) await addNode(cluster);
    await cluster.awaitStable();
    const isStrict = random.below(4) === 0 ? kind.isStrict : !kind.isStrict;
    cluster.config = { ...kind, isStrict, copies: random.below(2) === 0 ? 2 : 3 };
    // The index in `names` of the restart that is a crash. If it equals the number of nodes, a random node is appended,
    // and crashes after all have restarted. Any higher index means no crash.
    const crashAt = random.below(2 * cluster.nodes.size);
    const names = [...cluster.names, ...(crashAt === cluster.nodes.size ? [cluster.pick()] : [])];
    for (const [index, name] of names.entries()) {
      clients.call(10);
      await cluster.pass(200);
      if (index === crashAt) cluster.kill(name, 'reset');
      else await cluster.stop(name);
      await cluster.start(name);
      // Wait for complete replicas both before the crash and before the next node leaves after it.
      if (index === crashAt || index + 1 === crashAt) await cluster.awaitReplicated();
      else await cluster.pass(7000);
    }
  },
};

/** The schedules that end the runs with certain configurations. */
export const finalSchedules: Readonly<Record<string, Schedule>> = {
  /**
   * Starves a node of CPU time, so that the others take strict slots without its promise. Meanwhile any node may crash
   * and restart, or the starved one may stop getting anything from a peer, while its own messages still arrive.
   */
  async starvedNode(cluster, clients) {
    const { random, sim } = cluster;
    if (cluster.nodes.size < 3) await addNode(cluster);
    await cluster.awaitStable();
    const starved = cluster.pick();
    const end = beginStarvation(sim, starved, 2, 100 + random.below(800));
    await cluster.pass(4000, 1500);
    for (let round = 0; round < 3; round += 1) {
      clients.call(12);
      const fault = random.below(4);
      if (fault === 0) sim.network.faults.setEdge(cluster.pick(starved), starved, { delayMaxMs: 3000 });
      else if (fault === 1) {
        const name = cluster.pick();
        countSkipped(cluster, name);
        cluster.kill(name, random.below(2) === 0 ? 'power' : 'reset');
        await cluster.pass(1500);
        await cluster.start(name);
        // Without a disk, a second crash could take the last replica of a slot.
        if (!cluster.config.isStored) break;
      }
      await cluster.pass(3000);
    }
    clients.call(12);
    await cluster.pass(4000);
    end();
    sim.network.faults.clearEdges();
    await sim.pass(3000);
    for (const name of cluster.names) countSkipped(cluster, name);
  },

  /** Flips one bit in one data directory. The lost data must be restored from the other replica. */
  async damagedFolder(cluster) {
    const { names } = cluster;
    const fileSystem = cluster.sim.disk(cluster.pick()).names;
    for (const name of names) cluster.kill(name, 'power');
    const file = findRandom(
      cluster.random,
      fileSystem.filePaths.filter((path) => path.endsWith('.segment')).map((path) => fileSystem.file(path)),
    );
    file?.flipBit(cluster.random.below(8 * file.size));
    for (const name of names) await cluster.start(name);
  },

  /**
   * A data directory restored from a backup looks intact, and its node may define the role long before the others do.
   * It must not serve its old records. All nodes become members before any defines the role, as happens when they have
   * all waited for the registry.
   */
  async restoredFolder(cluster, clients) {
    const { names, sim, config: kind } = cluster;
    const first = cluster.pick();
    const restored = names.length === 5 && kind.copies === 3 ? [first, cluster.pick(first)] : [first];
    const backups = restored.map((name) => [name, sim.disk(name).backUp()] as const);
    clients.call(20);
    await cluster.pass(1000);
    for (const name of names) cluster.kill(name, 'power');
    for (const [name, backup] of backups) sim.disk(name).restore(backup);
    for (const name of names) await cluster.startMember(name, names);
    for (const name of new Set([...restored, ...names])) {
      await cluster.join(name);
      clients.call(8);
      await cluster.pass(cluster.nodes.size <= 2 ? 12_000 : 300);
    }
  },

  /** The other nodes must take over the slots of a node whose disk is full or failing, and return them later. */
  async failingDisk(cluster, clients) {
    const name = cluster.pick();
    const { faults } = cluster.sim.disk(name);
    const { totalBytes } = faults;
    const isFull = cluster.random.below(2) === 0;
    if (isFull) faults.totalBytes = 0;
    else faults.writeFailPercent = 100;
    clients.call(20);
    await cluster.pass(6000);
    faults.totalBytes = totalBytes;
    faults.writeFailPercent = 0;
    // A failed log accepts no writes until the node restarts.
    if (!isFull) {
      cluster.kill(name, 'power');
      await cluster.start(name);
    }
    await cluster.sim.pass(2000);
  },
};

async function addNode(cluster: PlacedCluster, seeds?: readonly string[]): Promise<void> {
  const { unusedMachine } = cluster;
  if (unusedMachine !== undefined) await cluster.start(unusedMachine, seeds);
}

/** Counts the slots that the current process of a node has taken over without the promise of a starved node. */
function countSkipped(cluster: PlacedCluster, name: string): void {
  const placement = cluster.nodes.get(name)?.placement;
  const count = placement instanceof NodePlacement ? (placement.counts['starved-skipped'] ?? 0) : 0;
  for (let index = 0; index < count; index += 1) cluster.count('starvedSkipped');
}

/** Pauses a node, and returns the time at which it resumes. */
function pauseNode({ sim }: PlacedCluster, name: string, durationMs: number): number {
  sim.network.machine(name).loop.stall(durationMs, 'timer');
  return sim.simulator.now() + durationMs;
}

function passUntil({ sim }: PlacedCluster, atMs: number): Promise<void> {
  return sim.pass(Math.max(0, atMs - sim.simulator.now()) + 100);
}
