import assert from 'node:assert/strict';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import type {
  CallResult,
  KeyCall,
  PlacedRole,
  Placement,
  PlacementRole,
  RoleInfo,
} from '../../../src/state/placement/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

/** Starts nodes, and waits until all of them have their slots. There are machines `a` to `d`. */
export async function startPlaced(
  names: readonly string[],
  definition: Partial<PlacementRole> = {},
  options: NodeOptions = {},
): Promise<PlacedNodes> {
  const nodes = new PlacedNodes(1, ['a', 'b', 'c', 'd'], definition);
  for (const name of names) await nodes.start(name, options);
  await nodes.cluster.pass(7000);
  await nodes.calm();
  return nodes;
}

/** Whole nodes that share one role, whose records are lists of words. A call appends its word and answers with the list. */
export class PlacedNodes {
  readonly cluster: SimCluster;
  readonly placements: Map<string, Placement> = new Map();
  readonly roles: Map<string, PlacedRole> = new Map();
  /** Words in the order in which handlers ran. */
  readonly ran: string[] = [];
  /** Nodes that join from now on use it. */
  definition: Partial<PlacementRole>;

  constructor(seed: number, names: readonly string[], definition: Partial<PlacementRole> = {}) {
    this.cluster = new SimCluster(seed, names);
    this.definition = { slots: 64, ...definition };
  }

  /** Starts a node that takes part; with `joins: false` it only calls. */
  async start(name: string, options: NodeOptions & { readonly joins?: boolean } = {}): Promise<void> {
    const { joins = true, ...given } = options;
    const node = await this.cluster.settle(this.cluster.start(name, given));
    const placement = await this.cluster.settle(placementOf(node));
    this.placements.set(name, placement);
    if (joins) this.join(name);
  }

  join(name: string): PlacedRole {
    const role: PlacedRole = this.placement(name).join({
      name: 'words',
      handle: ({ key, body }) => this.#append(role, key, bytesToText(body)),
      ...this.definition,
    });
    this.roles.set(name, role);
    return role;
  }

  /** Shuts a node down gracefully. */
  async stop(name: string): Promise<void> {
    await this.cluster.settle(this.cluster.stop(name));
    this.#forget(name);
  }

  kill(name: string, how: 'reset' | 'silent' = 'reset'): void {
    this.cluster.kill(name, how);
    this.#forget(name);
  }

  placement(name: string): Placement {
    const placement = this.placements.get(name);
    assert.ok(placement);
    return placement;
  }

  role(name: string): PlacedRole {
    const role = this.roles.get(name);
    assert.ok(role);
    return role;
  }

  info(name: string): RoleInfo {
    const [info] = this.placement(name).info();
    assert.ok(info);
    return info;
  }

  /** The nodes that have a key, and a node that does not. */
  placesOf(key: string): { readonly owner: string; readonly copy: string; readonly third: string } {
    const names = [...this.roles.keys()];
    const owner = names.find((name) => this.role(name).owns(key)) ?? '';
    const { copy = '' } = this.placement(owner).explain('words', key);
    return { owner, copy, third: names.find((name) => name !== owner && name !== copy) ?? '' };
  }

  /** Writes the records `k0`, `k1` and so on. */
  async fill(count: number, bytes: number): Promise<void> {
    const keys = Array.from({ length: count }, (_, index) => `k${index}`);
    await this.cluster.settle(
      Promise.all(keys.map((key) => this.role(this.placesOf(key).owner).write(key, new Uint8Array(bytes)))),
    );
  }

  /** Adds a word to the record of a key. An empty word only reads it. */
  async call(from: string, key: string, word: string, options: Partial<KeyCall> = {}): Promise<string> {
    return this.cluster.settle(this.send(from, key, word, options));
  }

  /** Like `call`, but lets no time pass. */
  async send(from: string, key: string, word: string, options: Partial<KeyCall> = {}): Promise<string> {
    return bytesToText(await this.placement(from).call({ role: 'words', key, body: textToBytes(word), ...options }));
  }

  /** Waits until each slot is where it belongs, with a complete copy. */
  async calm(): Promise<void> {
    for (let waitedMs = 0; !this.isCalm; waitedMs += 20) {
      assert.ok(waitedMs < 60_000, 'the slots are not in place');
      await this.cluster.pass(20);
    }
  }

  get isCalm(): boolean {
    const infos = Array.from(this.roles.keys(), (name) => this.placement(name).info()[0]);
    const sum = (count: (info: NonNullable<(typeof infos)[number]>) => number): number =>
      infos.reduce((total, info) => total + (info === undefined ? 0 : count(info)), 0);
    const slots = infos[0]?.slots ?? 0;
    const replicas = Math.max(2, infos[0]?.kept.copies ?? 0);
    const areCopied = sum(({ copies }) => copies) === slots * (Math.min(infos.length, replicas) - 1);
    return (
      sum(({ owned }) => owned) === slots && areCopied && sum(({ incomplete, moving }) => incomplete + moving) === 0
    );
  }

  #append(role: PlacedRole, key: string, word: string): CallResult {
    const known = role.read(key);
    const old = known === undefined ? '' : bytesToText(known);
    if (word === '') return { answer: textToBytes(old) };
    this.ran.push(word);
    const value = textToBytes(old === '' ? word : `${old} ${word}`);
    return { answer: value, change: { value } };
  }

  #forget(name: string): void {
    this.placements.delete(name);
    this.roles.delete(name);
  }
}
