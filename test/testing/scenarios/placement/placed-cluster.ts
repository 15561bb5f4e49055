/**
 * The cluster of the `placement` simulation scenario. Placement assigns each key to one node, which stores its record
 * and handles its calls. A role is one kind of keys with its handler. Its keys are hashed into slots, and each slot has
 * an owner and followers that hold its replicas. A strict role never has two owners for a slot, while a non-strict one
 * continues on both sides of a partition and merges the records afterwards.
 */
import { must } from '../../../../src/base/assert.ts';
import type { Clock } from '../../../../src/base/clock.ts';
import { pickRandom, type Random } from '../../../../src/base/random.ts';
import { bytesToText, textToBytes } from '../../../../src/base/text.ts';
import type { CallResult, OwnedCall, PlacedRole, Placement, RoleInfo } from '../../../../src/state/placement/api.ts';
import { MemoryRegistry } from '../../../../src/testing/memory-registry.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { PlacementChecker } from './placement-checker.ts';
import { addCount } from '../../sim-scenario.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';

/** The configuration of a cluster in the placement scenario. */
export interface PlacedClusterConfig {
  readonly isStrict: boolean;
  readonly copies: 2 | 3;
  /** True if the nodes have data directories. */
  readonly isStored: boolean;
  /** True if transfers between nodes are limited to 1000 bytes per second. */
  readonly isThrottled: boolean;
  /** True if the nodes can tell that they are starved of CPU time. */
  readonly measuresCpu: boolean;
}

/** A node that has joined the role. */
export interface PlacedNode {
  readonly placement: Placement;
  readonly role: PlacedRole;
  isStopping: boolean;
}

/**
 * Name of the placement role. Each record is a list of numbers. A call is `read`, `delete`, or a number to append, and
 * its response is the record's list.
 */
export const roleName = 'lists';
/** Time after which the registry expires the session of an unresponsive node. */
export const sessionMs = 2000;

const machines = ['a', 'b', 'c', 'd', 'e'];
const slots = 4;
const allSlots = Array.from({ length: slots }, (_, slot) => slot);

/**
 * A simulated cluster of complete nodes with one placement role. The role's handlers report to a `PlacementChecker`.
 */
export class PlacedCluster {
  readonly sim: SimCluster;
  /** The configuration for nodes that start from now on. */
  config: PlacedClusterConfig;
  readonly random: Random;
  readonly registry: MemoryRegistry;
  readonly checker: PlacementChecker;
  readonly nodes: Map<string, PlacedNode> = new Map();
  readonly counts: Record<string, number> = {};
  /** True while no call may fail. A failed call is then a violation. */
  expectsSuccess = false;
  readonly #wasInitiallyStrict: boolean;

  constructor(seed: number, config: PlacedClusterConfig) {
    this.sim = new SimCluster(seed, machines);
    for (const name of config.measuresCpu ? machines : []) this.sim.network.machine(name, { onProcess: withCpuTime });
    this.config = config;
    this.#wasInitiallyStrict = config.isStrict;
    const { simulator } = this.sim;
    this.random = simulator.random.fork('scenario');
    this.registry = new MemoryRegistry(simulator);
    this.checker = new PlacementChecker(() => simulator.now());
  }

  get names(): readonly string[] {
    return [...this.nodes.keys()];
  }

  /** The name of a machine that runs no node, if there is one. */
  get unusedMachine(): string | undefined {
    return machines.find((name) => !this.nodes.has(name));
  }

  /** Picks a random node that is not one of `others`. */
  pick(...others: readonly string[]): string {
    const names = this.names.filter((name) => !others.includes(name));
    return pickRandom(this.random, names);
  }

  count(event: string): void {
    addCount(this.counts, event);
  }

  /** Advances simulated time by a random duration. */
  pass(maxMs: number, minMs = 0): Promise<void> {
    return this.sim.pass(minMs + this.random.below(maxMs - minMs + 1));
  }

  async start(name: string, seeds: readonly string[] = this.names): Promise<void> {
    await this.startMember(name, seeds);
    await this.join(name);
  }

  /** Starts a node without defining the role. `join` defines it. */
  async startMember(name: string, seeds: readonly string[]): Promise<void> {
    const { isStrict, isStored, isThrottled } = this.config;
    // A strict role needs the registry, and so does one that is changing from or to strict. The fault schedule named
    // `redefined` makes such changes, and has a counter once it has begun.
    const hasRegistry = isStrict || this.#wasInitiallyStrict || this.counts['redefined'] !== undefined;
    if (!isStrict) this.checker.wasNonStrict(allSlots);
    const starting = this.sim.start(name, {
      seeds: [...new Set([name, ...seeds])].map((host) => `${host}:7700`),
      ...(isStored ? { data: 'data' } : {}),
      ...(hasRegistry ? { registry: { backend: this.registry, sessionMs } } : {}),
      ...(isThrottled ? { transferBytesPerSecond: 1000 } : {}),
    });
    await this.sim.settle(starting);
  }

  async join(name: string): Promise<void> {
    const { isStrict, copies } = this.config;
    const placement = await this.sim.settle(placementOf(this.sim.node(name)));
    const role: PlacedRole = placement.join({
      name: roleName,
      slots,
      copies,
      strict: isStrict,
      handle: (call) => this.#handle(name, role, call),
      merge: (key, sides) => {
        this.count('merges');
        this.checker.merged(key, role.slotOf(key), { isStrict: role.isStrict, wantsStrict: this.config.isStrict });
        return textToBytes([...new Set(sides.flatMap(({ value }) => bytesToList(value)))].join());
      },
    });
    this.nodes.set(name, { placement, role, isStopping: false });
  }

  async stop(name: string): Promise<void> {
    must(this.nodes.get(name), 'a node').isStopping = true;
    await this.sim.settle(this.sim.stop(name));
    this.nodes.delete(name);
  }

  kill(name: string, how: 'reset' | 'silent' | 'power'): void {
    if (how === 'power') this.sim.failPower(name);
    else this.sim.kill(name, how);
    this.nodes.delete(name);
  }

  /** Allows the sides of a partition to diverge until the next `awaitStable`, unless the role is strict. */
  allowSplit(): void {
    this.checker.allowsMultipleOwners = !this.config.isStrict;
  }

  /**
   * Waits until the cluster is stable: all nodes know each other, and each slot has its owner and its followers. The
   * next fault may then be injected.
   */
  async awaitStable(): Promise<void> {
    // After a partition, wait longer: the nodes take up to a second to submit their last records for merging.
    const stableMs = this.checker.allowsMultipleOwners ? 1500 : 200;
    // Wait until the cluster has been stable for `stableMs` without interruption.
    for (let waitedMs = 0, stableSinceMs = 0; waitedMs - stableSinceMs < stableMs;) {
      await this.sim.pass(100);
      waitedMs += 100;
      if (!this.#isStable) stableSinceMs = waitedMs;
      if (waitedMs < stabilizeMaxMs) continue;
      const infos = Array.from(this.nodes, ([name, { placement }]) => [name, placement.info()]);
      throw new Error(`the cluster is not calm: ${JSON.stringify(infos)}`);
    }
    this.checker.allowsMultipleOwners = false;
    if (this.config.isStrict) for (const slot of allSlots) this.checker.becameStrict(slot);
  }

  /** Waits until each slot has an owner and up-to-date followers, even if the nodes define the role differently. */
  async awaitReplicated(): Promise<void> {
    const isReplicated = (): boolean => {
      const infos = [...this.nodes.values()].flatMap(({ placement }) => placement.info());
      const owned = infos.reduce((total, info) => total + info.owned, 0);
      return owned === slots && infos.every(({ incomplete }) => incomplete === 0);
    };
    await this.sim.pass(50);
    await this.sim.until(isReplicated, stabilizeMaxMs);
  }

  get #isStable(): boolean {
    const { size } = this.nodes;
    const infos: RoleInfo[] = [];
    for (const [name, { placement, role }] of this.nodes) {
      const members = this.sim.node(name).members();
      if (members.length !== size || members.some(({ status }) => status !== 'alive')) return false;
      if (members.some((one) => !this.nodes.has(one.name) || one.epoch !== this.sim.node(one.name).epoch)) return false;
      // Every node must be a candidate for owning keys.
      if (placement.explain(roleName, 'key').ranked.length !== size) return false;
      if (![...role.owned()].every((slot) => role.isServing(slot))) return false;
      if (role.isStrict !== this.config.isStrict) return false;
      infos.push(...placement.info());
    }
    // Numbers of slots: those that a node owns, those that it follows (`copies`), those that lack an up-to-date
    // follower, and those that are moving to another node.
    const sum = (field: 'owned' | 'copies' | 'incomplete' | 'moving'): number =>
      infos.reduce((total, info) => total + info[field], 0);
    const expectedFollowerCount = slots * (Math.min(size, this.config.copies) - 1);
    return sum('owned') === slots && sum('copies') === expectedFollowerCount && sum('incomplete') + sum('moving') === 0;
  }

  #handle(name: string, role: PlacedRole, { key, slot, body }: OwnedCall): CallResult {
    this.checker.served(
      slot,
      this.names.filter((one) => this.nodes.get(one)?.role.isServing(slot) === true),
    );
    if (role.isStrict) this.checker.fenced(slot, name, role.tokenOf(slot));
    // A slot is partial if it began without the records of its last owner, because that node and its follower were both
    // gone.
    if (role.isPartial(slot)) this.count('partial');
    const oldValue = role.read(key) ?? new Uint8Array(0);
    const operation = bytesToText(body);
    if (operation === 'read') return { answer: oldValue };
    if (operation === 'delete') return { answer: oldValue, change: { value: undefined } };
    const value = textToBytes([...bytesToList(oldValue), operation].join());
    if (!role.isStrict || !this.config.isStrict) return { answer: value, change: { value } };
    // A slot of a role that has just become strict may still merge records from before. The checker allows that until
    // the slot has confirmed its first change in strict mode.
    return { answer: value, change: { value }, confirmed: () => this.checker.becameStrict(slot) };
  }
}

/** Work takes no time on these machines, so a timer is late only if the process was kept from running. */
function withCpuTime(clock: Clock): Clock {
  return { ...clock, cpuMs: () => 0 };
}

/** Decodes a record into its list of numbers. */
export function bytesToList(bytes: Uint8Array): readonly number[] {
  return bytes.length === 0 ? [] : bytesToText(bytes).split(',').map(Number);
}

const stabilizeMaxMs = 120_000;
