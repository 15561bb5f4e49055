/**
 * A test double for `Placement`, which in a cluster assigns each key to the node that owns its state and routes calls
 * to that node. A role is one kind of keys, such as the objects of one type, with the handler for their calls. Its keys
 * are hashed into slots, which are the units that move between nodes, and a record is the stored value of one key.
 * Here, one node owns everything and nothing is replicated.
 */
import { after, type Clock } from '../../src/base/clock.ts';
import { ClusterError } from '../../src/base/errors.ts';
import { keyToSlot } from '../../src/state/placement/machine/key-slot.ts';
import type {
  CallResult,
  KeyCall,
  KeyPlacement,
  PlacedRole,
  Placement,
  PlacementRole,
  RoleInfo,
  WriteReceipt,
  RecordTest,
} from '../../src/state/placement/api.ts';

/**
 * An in-memory placement for a single node, for tests of modules that store records. It owns all slots of a role from
 * the end of the turn in which the role is joined.
 */
export class SinglePlacement implements Placement {
  readonly #node: string;
  readonly #clock: Clock;
  readonly #roles = new Map<string, SingleRole>();

  constructor(node: string, clock: Clock) {
    this.#node = node;
    this.#clock = clock;
  }

  join(definition: PlacementRole): PlacedRole {
    const { name } = definition;
    if (this.#roles.has(name)) throw new ClusterError('in-use', `this node has joined the role ${name} already`);
    const role = new SingleRole(definition, () => this.#roles.delete(name));
    this.#roles.set(name, role);
    this.#clock.afterTurn(() => role.load());
    return role;
  }

  call(request: KeyCall): Promise<Uint8Array> {
    const role = this.#roles.get(request.role);
    if (role === undefined) {
      return Promise.reject(new ClusterError('not-found', `no node has the role ${request.role}`));
    }
    const { timeoutMs = 10_000, cancel } = request;
    return new Promise((resolve, reject) => {
      const cleanups = [
        this.#clock.setTimer(after(this.#clock.now(), timeoutMs), () => {
          reject(new ClusterError('deadline-exceeded', `no answer for ${request.key} within ${timeoutMs} ms`));
        }),
        cancel?.listen(() => reject(new ClusterError('cancelled', 'the caller cancelled the call'))),
      ];
      const run = async (): Promise<Uint8Array> => role.run(request, this.#node, timeoutMs);
      const cleanUp = (): void => {
        for (const stop of cleanups) stop?.();
      };
      // Wait for the end of the turn, when the slots of a role that was just joined are loaded.
      this.#clock.afterTurn(() => void run().finally(cleanUp).then(resolve, reject));
    });
  }

  /**
   * Describes where a key is placed. `copy` would be the follower, and `ranked` lists the candidate owners, best first.
   */
  explain(name: string, key: string): KeyPlacement {
    const role = this.#roles.get(name);
    const isOwned = role?.owns(key) === true;
    const state = isOwned ? 'placed' : 'taking-over';
    return {
      role: name,
      slot: keyToSlot(key, role?.slots ?? 4096),
      owner: isOwned ? this.#node : undefined,
      copy: undefined,
      ranked: role === undefined ? [] : [this.#node],
      state: role === undefined ? 'no-nodes' : state,
    };
  }

  info(): readonly RoleInfo[] {
    return Array.from(this.#roles.values(), (role) => role.info());
  }
}

/** A role that this node has joined. It owns a slot exactly while `#records` has an entry for that slot. */
class SingleRole implements PlacedRole {
  readonly missingNodes: readonly string[] = [];
  readonly name: string;
  readonly slots: number;
  readonly format: number;
  readonly #definition: PlacementRole;
  readonly #records = new Map<number, Map<string, Uint8Array>>();
  readonly #unregister: () => void;

  constructor(definition: PlacementRole, unregister: () => void) {
    this.name = definition.name;
    this.slots = definition.slots ?? 4096;
    this.format = definition.format ?? 1;
    this.#definition = definition;
    this.#unregister = unregister;
  }

  load(): void {
    for (let slot = 0; slot < this.slots; slot += 1) {
      this.#records.set(slot, new Map());
      this.#definition.loaded?.(slot);
    }
  }

  /** Runs the role's handler for a call, stores the change that it returns, and resolves to its response. */
  async run({ key, body }: KeyCall, from: string, remainingMs: number): Promise<Uint8Array> {
    const slot = this.slotOf(key);
    const result: CallResult = await this.#definition.handle({ key, slot, body, from, remainingMs });
    if (result.change !== undefined) await this.write(key, result.change.value);
    return result.answer;
  }

  get isStrict(): boolean {
    return this.#definition.strict === true;
  }

  slotOf(key: string): number {
    return keyToSlot(key, this.slots);
  }

  owned(): Iterable<number> {
    return this.#records.keys();
  }

  owns(key: string): boolean {
    return this.#records.has(this.slotOf(key));
  }

  isServing(slot: number): boolean {
    return this.#records.has(slot);
  }

  /**
   * Returns the slot's fencing token, which is constant because the owner never changes. Throws if the slot is not
   * owned.
   */
  tokenOf(slot: number): number {
    this.#recordsOf(slot);
    return 1;
  }

  /** A slot is partial if it may lack records after a failover, which cannot happen here. */
  isPartial(): boolean {
    return false;
  }

  read(key: string): Uint8Array | undefined {
    return this.#recordsOf(this.slotOf(key)).get(key);
  }

  write(key: string, value: Uint8Array | undefined): Promise<WriteReceipt> {
    return this.writeSlot(this.slotOf(key), [{ key, value }]);
  }

  async writeSlot(slot: number, changes: Parameters<PlacedRole['writeSlot']>[1]): Promise<WriteReceipt> {
    for (const { key, value } of changes) this.#set(slot, key, value);
    return Promise.resolve({ copies: 1 });
  }

  writeUnconfirmed(key: string, value: Uint8Array | undefined): void {
    this.#set(this.slotOf(key), key, value);
  }

  #set(slot: number, key: string, value: Uint8Array | undefined): void {
    const records = this.#recordsOf(slot);
    if (value === undefined) records.delete(key);
    else records.set(key, Uint8Array.from(value));
  }

  records(slot: number, test?: RecordTest): Iterable<readonly [key: string, value: Uint8Array]> {
    const all = this.#recordsOf(slot).entries();
    return test === undefined ? all : filterRecords(all, test);
  }

  erase(): Promise<void> {
    return this.leave();
  }

  leave(): Promise<void> {
    this.#unregister();
    for (const slot of this.#records.keys()) {
      this.#records.delete(slot);
      this.#definition.released?.(slot, 'handed-over');
    }
    return Promise.resolve();
  }

  info(): RoleInfo {
    let records = 0;
    for (const { size } of this.#records.values()) records += size;
    const owned = this.#records.size;
    const counts = { slots: this.slots, owned, incomplete: 0, partial: 0, copies: 0, moving: 0, records };
    const replication = { copies: 1, strict: this.isStrict, isLossless: this.#definition.isLossless === true };
    return { role: this.name, ...counts, kept: replication, waiting: { slots: 0, nodes: [] } };
  }

  #recordsOf(slot: number): Map<string, Uint8Array> {
    const records = this.#records.get(slot);
    if (records !== undefined) return records;
    throw new ClusterError('unavailable', `this node does not own slot ${slot} of ${this.name}`);
  }
}

function* filterRecords(all: Iterable<[string, Uint8Array]>, test: RecordTest): Iterable<[string, Uint8Array]> {
  for (const [key, block] of all) if (test(key, { block, start: 0, length: block.length })) yield [key, block];
}
