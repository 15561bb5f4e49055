import { after, type Clock, type MonotonicMs } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import type { Logger } from '../../core/logger.js';
import { findCopy } from '../../protocol/placement/copies.js';
import { keyToSlot } from '../../protocol/placement/key-slot.js';
import type { PlacementMachine } from '../../protocol/placement/placement-machine.js';
import { valueBytesMax } from '../../protocol/placement/placement-wire.js';
import type { Candidate } from '../../protocol/placement/ranking.js';
import type { PlacementEvent } from '../../protocol/placement/role-context.js';
import type { RoleMachine } from '../../protocol/placement/role-machine.js';
import type { SlotState } from '../../protocol/placement/slot-state.js';
import type { PlacedRole, PlacementRole, RoleInfo, WriteReceipt } from '../../spi/placement.js';
import type { SharedTable } from '../../spi/tables.js';
import type { MergeRecords } from '../../protocol/placement/record-union.js';
import { AnswerSweep, mergeAnswers, ownKeyMark } from './answer-memory.js';
import { OwnRows } from './own-rows.js';
import type { RoleView } from './role-view.js';
import type { ArrivedCall } from './arrived-call.js';
import { SlotCalls } from './slot-calls.js';
import { SlotChanges } from './slot-changes.js';

/** What a role needs of its node. */
export interface RoleHomeDeps {
  readonly self: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly table: SharedTable;
  readonly machine: PlacementMachine;
  readonly view: RoleView;
  /** Where a node runs: copies are kept on other hosts. */
  readonly hostOf: (node: string) => string;
  readonly count: (event: PlacementEvent) => void;
  /** This node owns more slots. */
  readonly moved: () => void;
  /** The role is left. */
  readonly ended: () => void;
}

/** One role on a node that joined it. */
export class RoleHome implements PlacedRole {
  readonly name: string;
  readonly slots: number;
  readonly #definition: PlacementRole;
  readonly #deps: RoleHomeDeps;
  readonly #machine: RoleMachine;
  readonly #rows: OwnRows;
  readonly #changes: SlotChanges;
  readonly #calls: SlotCalls;
  readonly #sweep: AnswerSweep;
  /** Since when this node could own slots. */
  #servingSince: MonotonicMs | undefined;
  #leaving: { readonly left: Promise<void>; readonly untilMs: MonotonicMs } | undefined;
  #whenLeft: (() => void) | undefined;

  constructor(definition: PlacementRole, deps: RoleHomeDeps) {
    const { clock, machine, view, table } = deps;
    this.#definition = definition;
    this.#deps = deps;
    this.name = definition.name;
    this.slots = view.slots;
    const { copies = 2, lease = true, format = 1 } = definition;
    const mergeRecords = definition.merge?.bind(definition) ?? keepNewest;
    const merge: MergeRecords = (key, sides) =>
      key.startsWith(ownKeyMark) ? mergeAnswers(sides) : mergeRecords(key, sides);
    this.#machine = machine.addRole(
      this.name,
      { settings: { slots: this.slots, copies, lease, merge }, effects: this.#effects(), directory: view.directory },
      clock.now(),
    );
    const { slots } = this.#machine.context;
    this.#rows = new OwnRows(this.name, { slots: this.slots, copies, format, phase: 'new' }, { table, clock, slots });
    this.#changes = new SlotChanges(this.#machine, clock);
    this.#sweep = new AnswerSweep(this.#machine, clock);
    this.#calls = new SlotCalls({ role: definition, machine: this.#machine, changes: this.#changes, clock });
  }

  get format(): number {
    const { format = 1 } = this.#definition;
    return Math.min(format, ...Array.from(this.#deps.view.nodes.values(), (row) => row.format));
  }

  slotOf(key: string): number {
    return keyToSlot(key, this.slots);
  }

  *owned(): Iterable<number> {
    for (const { index, ownership } of this.#machine.context.slots) if (ownership !== undefined) yield index;
  }

  owns(key: string): boolean {
    return this.#state(this.slotOf(key)).ownership !== undefined;
  }

  isServing(slot: number): boolean {
    return this.#machine.isServing(slot, this.#deps.clock.now());
  }

  tokenOf(slot: number): number {
    return this.#owned(slot).ownership?.term.counter ?? 0;
  }

  isPartial(slot: number): boolean {
    return this.#state(slot).ownership?.isPartial === true;
  }

  writeUnconfirmed(key: string, value: Uint8Array | undefined): void {
    this.#changes.add(this.#owned(this.slotOf(key)).index, key, { value }, () => undefined);
  }

  read(key: string): Uint8Array | undefined {
    return this.#owned(this.slotOf(key)).contents.records.get(key)?.value;
  }

  write(key: string, value: Uint8Array | undefined): Promise<WriteReceipt> {
    const slot = this.slotOf(key);
    return new Promise((resolve, reject) => {
      const waiting = this.#owned(slot).ownership?.waiting.length ?? 0;
      if (waiting >= this.#machine.context.limits.waitingMax) {
        throw new ClusterError('overloaded', `${waiting} changes of slot ${slot} wait for their confirmation`);
      }
      if (value !== undefined && value.length > valueBytesMax) {
        throw new ClusterError('too-large', `a record has at most ${valueBytesMax} bytes, and ${key} ${value.length}`);
      }
      const done = (copies?: number): void => {
        if (copies !== undefined) resolve({ copies });
        else reject(new ClusterError('link-lost', `another node owns ${key} now; the change may be lost`));
      };
      this.#machine.write(slot, [{ key, value: value?.slice() }], done, this.#deps.clock.now());
    });
  }

  records(slot: number): Iterable<readonly [key: string, value: Uint8Array]> {
    return recordsOf(this.#owned(slot));
  }

  leave(): Promise<void> {
    if (this.#leaving !== undefined) return this.#leaving.left;
    const untilMs = after(this.#deps.clock.now(), leaveMsMax);
    const left = new Promise<void>((done) => {
      this.#whenLeft = done;
    });
    this.#leaving = { left, untilMs };
    this.#rows.setPhase('leaving');
    this.nodesChanged();
    this.#checkLeft();
    return left;
  }

  serve(call: ArrivedCall): void {
    this.#calls.serve(this.slotOf(call.key), call);
  }

  /** Other nodes joined or left the role, or are in another phase. */
  nodesChanged(): void {
    const { self, view, hostOf, clock, machine } = this.#deps;
    const candidates: Candidate[] = [];
    for (const [name, { phase }] of [[self, { phase: this.#rows.phase }] as const, ...view.nodes]) {
      const isPresent = name === self || machine.view.present.has(name);
      if (!isPresent || phase === 'leaving') continue;
      candidates.push({ name, host: hostOf(name), isSettled: phase === 'settled' });
    }
    this.#machine.setCandidates(candidates, clock.now());
  }

  /** Called regularly. */
  tick(now: MonotonicMs): void {
    this.#checkSettled(now);
    this.#calls.checkAll();
    this.#sweep.tick(now);
    this.#checkLeft();
  }

  info(): RoleInfo {
    let records = 0;
    for (const { ownership, contents } of this.#machine.context.slots) {
      if (ownership === undefined) continue;
      for (const key of contents.records.keys()) if (!key.startsWith(ownKeyMark)) records += 1;
    }
    return { ...this.countSlots(), records };
  }

  /** Like `info`, without the records: for metrics. */
  countSlots(): Omit<RoleInfo, 'records'> {
    const { context } = this.#machine;
    const counts = { owned: 0, incomplete: 0, partial: 0, copies: 0, moving: 0 };
    for (const { index, ownership, following } of context.slots) {
      if (following?.isLive === true) counts.copies += 1;
      if (ownership === undefined) continue;
      counts.owned += 1;
      if (ownership.isPartial) counts.partial += 1;
      if (!this.#machine.isComplete(ownership)) counts.incomplete += 1;
      if (context.ranking.orderOf(index)[0]?.name !== context.self) counts.moving += 1;
    }
    return { role: this.name, slots: this.slots, ...counts };
  }

  /** The node that has the copy of a slot which this node owns. */
  copyOf(slot: number): string | undefined {
    const { ownership } = this.#state(slot);
    return ownership === undefined ? undefined : findCopy(ownership)?.node;
  }

  rankedFor(slot: number): readonly string[] {
    return this.#machine.context.ranking.orderOf(slot).map(({ name }) => name);
  }

  /** The node stops, or has left the role: nobody gets an answer from here any more. */
  end(): void {
    const { machine, ended } = this.#deps;
    machine.roles.delete(this.name);
    this.#rows.remove();
    ended();
    for (const state of this.#machine.context.slots) {
      if (state.ownership === undefined) continue;
      const { waiting } = state.ownership;
      state.ownership = undefined;
      this.#definition.released?.(state.index, 'handed-over');
      for (const { done } of waiting) done(undefined);
    }
    this.#calls.end();
    this.#whenLeft?.();
  }

  #effects(): Parameters<PlacementMachine['addRole']>[1]['effects'] {
    const { count, moved } = this.#deps;
    return {
      loaded: (slot) => {
        this.#rows.slotChanged(slot);
        this.#definition.loaded?.(slot);
        this.#sweep.loaded(slot);
        this.#calls.resume(slot);
        moved();
      },
      released: (slot, reason) => {
        this.#rows.slotChanged(slot);
        this.#definition.released?.(slot, reason);
        this.#calls.resume(slot);
      },
      drain: (slot) => this.#calls.drain(slot),
      resume: (slot) => this.#calls.resume(slot),
      changed: ({ index, ownership, contents }, key) => {
        const isDeleted = ownership !== undefined && key !== undefined && !contents.records.has(key);
        if (isDeleted) this.#sweep.deleted(index, key);
      },
      whenStored: (run) => run(),
      count,
    };
  }

  #state(slot: number): SlotState {
    const state = this.#machine.context.slots[slot];
    if (state !== undefined) return state;
    throw new ClusterError('not-found', `role ${this.name} has ${this.slots} slots, and no slot ${slot}`);
  }

  /** The state of a slot that this node owns, with all changes up to now. */
  #owned(slot: number): SlotState {
    const state = this.#state(slot);
    if (state.ownership === undefined) {
      throw new ClusterError('unavailable', `this node does not own slot ${slot} of ${this.name}`, { ran: false });
    }
    this.#changes.flush(slot);
    return state;
  }

  /** A new node gets slots when it has served for a while, so that one which fails at once moves nothing. The first nodes of a role need not wait. */
  #checkSettled(now: MonotonicMs): void {
    if (this.#rows.phase !== 'new' || !this.#deps.machine.view.isReady) return;
    this.#servingSince ??= now;
    const areOthersSettled = [...this.#deps.view.nodes.values()].some(({ phase }) => phase === 'settled');
    if (areOthersSettled && now - this.#servingSince < this.#machine.context.limits.settledMs) return;
    this.#rows.setPhase('settled');
    this.nodesChanged();
  }

  #checkLeft(): void {
    if (this.#leaving === undefined) return;
    const { slots, ranking, self } = this.#machine.context;
    const isLate = this.#deps.clock.now() > this.#leaving.untilMs;
    const isEmpty = slots.every(({ ownership, contents }) => ownership === undefined && contents.isEmpty);
    if (!isEmpty && !isLate && ranking.hasOther(self)) return;
    if (isLate && !isEmpty) {
      this.#deps.logger.warn('a node left a role before the others had all of its records', { role: this.name });
    }
    this.end();
  }
}

function* recordsOf({ contents }: SlotState): Iterable<readonly [key: string, value: Uint8Array]> {
  for (const [key, { value }] of contents.records) if (!key.startsWith(ownKeyMark)) yield [key, value];
}

const keepNewest: MergeRecords = (_key, [newest]) => newest?.value;

/** Longest wait for the other nodes. */
const leaveMsMax = 12_000;
