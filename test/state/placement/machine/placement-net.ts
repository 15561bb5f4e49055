import { after } from '../../../../src/base/clock.ts';
import { bytesToText, textToBytes } from '../../../../src/base/text.ts';
import type { Random } from '../../../../src/base/random.ts';
import { OwnerDirectory } from '../../../../src/state/placement/machine/owner-directory.ts';
import { PlacementMachine, tickMs } from '../../../../src/state/placement/machine/placement-machine.ts';
import type { SlotMessage } from '../../../../src/state/placement/machine/placement-messages.ts';
import type { PlacementEvent } from '../../../../src/state/placement/machine/role-context.ts';
import type { RoleMachine } from '../../../../src/state/placement/machine/role-machine.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

/** State machines on a simulated network, each with its own late view of the others. Values are lists of numbers, and merging joins the lists. */
export class PlacementNet {
  readonly simulator: Simulator;
  readonly random: Random;
  readonly nodes: Map<string, NetNode> = new Map();
  readonly counts: Record<string, number> = {};
  readonly slots: number;
  /** Names of the nodes on each side of a partition. */
  #sides: readonly ReadonlySet<string>[] = [];
  #epochs = 0;

  constructor(seed: number, slots = 4) {
    this.slots = slots;
    this.simulator = new Simulator({ seed });
    this.random = this.simulator.random.fork('net');
  }

  start(name: string, host: string = name): NetNode {
    this.#epochs += 1;
    const node = new NetNode(this, { name, epoch: this.#epochs }, host);
    for (const other of this.nodes.values()) {
      if (this.isCut(name, other.name)) continue;
      node.view.set(other.name, other.self.epoch);
      this.#soon(other, () => other.see(node));
    }
    this.nodes.set(name, node);
    node.begin();
    return node;
  }

  /** Ends a node. The others notice it after a while, each at another time. */
  kill(name: string, noticeMs = 800): void {
    const node = this.#node(name);
    node.isUp = false;
    this.nodes.delete(name);
    for (const other of this.nodes.values()) this.removeLater(other, node, noticeMs);
  }

  pause(name: string, durationMs: number, noticeMs = 800): void {
    const node = this.#node(name);
    node.pausedUntil = this.simulator.now() + durationMs;
    for (const other of this.nodes.values()) {
      if (other !== node && durationMs >= noticeMs) this.removeLater(other, node, noticeMs);
    }
    this.simulator.setTimer(after(this.simulator.now(), durationMs + 20), () => {
      if (!node.isUp) return;
      for (const other of this.nodes.values()) if (other !== node) this.#soon(other, () => other.see(node));
    });
  }

  partition(...sides: readonly (readonly string[])[]): void {
    this.#sides = sides.map((side) => new Set(side));
    for (const node of this.nodes.values()) {
      for (const other of this.nodes.values()) {
        if (this.isCut(node.name, other.name)) this.removeLater(node, other, 800);
      }
    }
  }

  heal(): void {
    this.#sides = [];
    for (const node of this.nodes.values()) {
      for (const other of this.nodes.values()) if (node !== other) this.#soon(node, () => node.see(other));
    }
  }

  isCut(left: string, right: string): boolean {
    if (this.#sides.length === 0) return false;
    return !this.#sides.some((side) => side.has(left) && side.has(right));
  }

  removeLater(node: NetNode, gone: NetNode, noticeMs: number): void {
    const atMs = noticeMs * (0.6 + this.random.below(800) / 1000);
    this.simulator.setTimer(after(this.simulator.now(), atMs), () => {
      const isBack = gone.isUp && gone.pausedUntil <= this.simulator.now() && !this.isCut(node.name, gone.name);
      if (node.isUp && !isBack) node.run(() => node.miss(gone));
    });
  }

  /** Carries something from one node to another: in order, after a delay, or not at all. */
  carry(from: NetNode, to: string, run: (target: NetNode) => void): void {
    const target = this.nodes.get(to);
    if (target === undefined || !from.isUp || this.isCut(from.name, to)) return;
    const earliest = from.lastArrival.get(to) ?? 0;
    const at = Math.max(earliest, this.simulator.now() + 0.2 + this.random.below(1000) / 1000);
    from.lastArrival.set(to, at);
    this.simulator.setTimer(after(this.simulator.now(), at - this.simulator.now()), () => {
      if (target.isUp && !this.isCut(from.name, to)) target.run(() => run(target));
    });
  }

  /** Nodes that own a slot and would answer now. */
  serving(slot: number): readonly NetNode[] {
    const now = this.simulator.now();
    return [...this.nodes.values()].filter((node) => node.pausedUntil <= now && node.role.isServing(slot, now));
  }

  /** True when each slot has one owner, the first in rank, with a complete copy, and nobody else has records. */
  get isCalm(): boolean {
    const now = this.simulator.now();
    const nodes = [...this.nodes.values()];
    const isOneView = nodes.every((node) => {
      const others = nodes.filter((one) => one !== node);
      const areKnown = others.every((one) => node.view.get(one.name) === one.self.epoch);
      return areKnown && node.view.size === others.length && node.pausedUntil <= now;
    });
    return isOneView && Array.from({ length: this.slots }, (_, slot) => slot).every((slot) => this.#isCalmSlot(slot));
  }

  #isCalmSlot(slot: number): boolean {
    const wantedCopies = Math.min(2, this.nodes.size);
    const owners = [...this.nodes.values()].filter(({ role }) => role.context.slots[slot]?.ownership !== undefined);
    const [owner] = owners;
    const ownership = owner?.role.context.slots[slot]?.ownership;
    if (owners.length !== 1 || owner === undefined || ownership === undefined) return false;
    const isFirst = owner.role.context.ranking.orderOf(slot)[0]?.name === owner.name;
    if (!isFirst || ownership.pendingConfirmations.length > 0 || this.serving(slot).length !== 1) return false;
    const live = [...ownership.followers.values()].filter(({ phase }) => phase === 'live').length;
    if (live !== wantedCopies - 1 || live !== ownership.followers.size) return false;
    const states = Array.from(this.nodes.values(), ({ role }) => role.context.slots[slot]);
    return states.filter((state) => state?.contents.isEmpty === false).length <= wantedCopies;
  }

  pass(durationMs: number): void {
    this.simulator.run(durationMs);
  }

  /** Lets time pass until the condition is true. Returns false if that takes too long. */
  until(condition: () => boolean, maxMs = 60_000): boolean {
    const end = this.simulator.now() + maxMs;
    while (!condition()) {
      if (this.simulator.now() > end) return false;
      this.simulator.run(20);
    }
    return true;
  }

  #soon(node: NetNode, run: () => void): void {
    this.simulator.setTimer(after(this.simulator.now(), 1 + this.random.below(150)), () => {
      if (node.isUp) node.run(run);
    });
  }

  #node(name: string): NetNode {
    const node = this.nodes.get(name);
    if (node === undefined) throw new Error(`there is no node ${name}`);
    return node;
  }
}

/** One node: its state machine, and its table as the others get it. */
export class NetNode {
  readonly self: { readonly name: string; readonly epoch: number };
  readonly host: string;
  readonly machine: PlacementMachine;
  readonly role: RoleMachine;
  /** The others that this node sees, with their lives. */
  readonly view: Map<string, number> = new Map();
  readonly lastArrival: Map<string, number> = new Map();
  isUp = true;
  isDraining = false;
  pausedUntil = 0;
  readonly #net: PlacementNet;
  readonly #waiting: (() => void)[] = [];
  #aloneSince: number | undefined;
  #owned = '';

  constructor(net: PlacementNet, self: { readonly name: string; readonly epoch: number }, host: string) {
    this.#net = net;
    this.self = self;
    this.host = host;
    const { simulator } = net;
    const effects = {
      sendNode: (to: string, message: Parameters<PlacementMachine['receiveNode']>[1]): void =>
        net.carry(this, to, (target) => {
          if (target.view.has(self.name)) target.machine.receiveNode(self.name, message, simulator.now());
        }),
      sendSlot: (to: string, role: string, message: Parameters<PlacementMachine['receiveSlot']>[2]): void => {
        const sent = toSent(message);
        net.carry(this, to, (target) => target.machine.receiveSlot(self.name, role, sent, simulator.now()));
      },
    };
    this.machine = new PlacementMachine(self, effects, simulator.now(), 32_000_000);
    this.role = this.machine.createRole(
      'test',
      {
        settings: {
          slots: net.slots,
          copies: 2,
          lease: true,
          confirmAlone: true,
          merge: (_, sides) => joinLists(sides.map(({ value }) => value)),
        },
        directory: new OwnerDirectory(net.slots),
        effects: {
          loaded: () => this.#tellOwned(),
          released: () => this.#tellOwned(),
          drain: (slot) =>
            simulator.setTimer(after(simulator.now(), 0.1), () =>
              this.run(() => this.role.drained(slot, simulator.now())),
            ),
          paused: () =>
            simulator.setTimer(after(simulator.now(), 0.5), () =>
              this.run(() => this.machine.proceed('test', simulator.now())),
            ),
          resume: () => undefined,
          changed: () => undefined,
          replaced: () => undefined,
          whenStored: (run) => run(),
          count: (event: PlacementEvent) => {
            net.counts[event] = (net.counts[event] ?? 0) + 1;
          },
        },
      },
      simulator.now(),
    );
  }

  get name(): string {
    return this.self.name;
  }

  begin(): void {
    this.machine.roles.set('test', this.role);
    this.#viewChanged();
    const tick = (): void => {
      if (!this.isUp) return;
      this.run(() => {
        this.#checkAlone();
        this.machine.tick(this.#net.simulator.now());
      });
      this.#net.simulator.setTimer(after(this.#net.simulator.now(), tickMs), tick);
    };
    tick();
    this.#tellOwned();
  }

  /** Runs something on this node: later, if it is paused. */
  run(action: () => void): void {
    const { simulator } = this.#net;
    if (this.pausedUntil <= simulator.now() && this.#waiting.length === 0) {
      action();
      return;
    }
    this.#waiting.push(action);
    if (this.#waiting.length > 1) return;
    simulator.setTimer(after(simulator.now(), this.pausedUntil - simulator.now()), () => {
      if (this.isUp) for (const next of this.#waiting.splice(0)) next();
    });
  }

  see(other: NetNode): void {
    if (!other.isUp || this.#net.isCut(this.name, other.name)) return;
    const known = this.view.get(other.name);
    if (known === other.self.epoch) return;
    if (known !== undefined) this.#forget(other.name);
    this.view.set(other.name, other.self.epoch);
    this.#viewChanged();
    this.machine.reconnected(other.name, this.#net.simulator.now());
    // Tables come with the link.
    this.#net.carry(this, other.name, (target) =>
      target.role.context.directory.set(this.name, 0, this.ownedCounters()),
    );
    this.#net.carry(other, this.name, (target) =>
      target.role.context.directory.set(other.name, 0, other.ownedCounters()),
    );
  }

  miss(other: NetNode): void {
    if (this.view.get(other.name) !== other.self.epoch) return;
    this.#forget(other.name);
    this.#viewChanged();
  }

  drain(): void {
    this.isDraining = true;
    this.#viewChanged();
    for (const other of this.#net.nodes.values()) {
      if (other !== this) this.#net.carry(this, other.name, (target) => target.#viewChanged());
    }
  }

  ownedCounters(): number[] {
    return this.role.context.slots.map(({ ownership }) => ownership?.term.counter ?? 0);
  }

  /** Adds a number to the list of a key. `done` is called when that is confirmed. */
  add(slot: number, key: string, value: number, done: (copies?: number) => void): void {
    const known = this.role.context.slots[slot]?.contents.records.get(key)?.value;
    const next = joinLists([...(known === undefined ? [] : [known]), textToBytes(String(value))]);
    this.role.write(slot, [{ key, value: next }], done, this.#net.simulator.now());
  }

  list(slot: number, key: string): readonly number[] {
    const value = this.role.context.slots[slot]?.contents.records.get(key)?.value;
    return value === undefined ? [] : bytesToText(value).split(',').map(Number);
  }

  #forget(name: string): void {
    this.view.delete(name);
    this.role.context.directory.remove(name);
    this.machine.nodeGone(name, this.#net.simulator.now());
  }

  #viewChanged(): void {
    const { simulator } = this.#net;
    this.machine.setPresent(this.view, simulator.now());
    this.#checkAlone();
    const names = [this.name, ...this.view.keys()];
    const candidates = names
      .map((name) => this.#net.nodes.get(name) ?? this)
      .filter((node) => !node.isDraining)
      .map((node) => ({ name: node.name, host: node.host, isSettled: true }));
    this.role.setCandidates(candidates, simulator.now());
  }

  /** A node that sees nobody else waits for a second before it counts itself alone. */
  #checkAlone(): void {
    const now = this.#net.simulator.now();
    if (this.view.size > 0) this.#aloneSince = undefined;
    else this.#aloneSince ??= now;
    this.machine.view.isReady = this.#aloneSince === undefined || now - this.#aloneSince >= 1000;
  }

  #tellOwned(): void {
    const counters = this.ownedCounters();
    if (counters.join() === this.#owned) return;
    this.#owned = counters.join();
    for (const other of this.#net.nodes.values()) {
      if (other === this) continue;
      this.#net.carry(this, other.name, (target) => target.role.context.directory.set(this.name, 0, counters));
    }
  }
}

/** The records of a message as they are now. */
function toSent(message: SlotMessage): SlotMessage {
  if (message.kind !== 'records') return message;
  return {
    ...message,
    records: message.records.map(([key, { term, number, value }]) => [key, { term, number, value }]),
  };
}

function joinLists(lists: readonly Uint8Array[]): Uint8Array {
  const all = new Set(lists.flatMap((list) => bytesToText(list).split(',').map(Number)));
  return textToBytes([...all].toSorted((left, right) => left - right).join());
}
