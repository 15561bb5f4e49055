import type { MonotonicMs } from '../../base/clock.js';
import type { RoleRow } from './placement-rows.js';
import { RegistryLedger, type RegistryLedgerDeps } from './registry-ledger.js';
import type { RoleView } from './role-view.js';

/** What the mode of a role depends on. */
export interface RoleModeParts {
  readonly view: RoleView;
  /** What the definition on this node asks for. */
  readonly wantsStrict: () => boolean;
  /** The data folder says that the role was strict. */
  readonly wasStrict: boolean;
  readonly ledgerDeps: () => RegistryLedgerDeps;
}

/**
 * Decides whether a role is strict on this node. A role keeps its mode until all of its nodes ask for the other one, so a definition can change
 * node by node. If nodes in different modes meet, strict records are never given to the weaker mode.
 */
export class RoleMode {
  /** Set while the role is strict. */
  ledger: RegistryLedger | undefined;
  /** The registry has listed replicas since the role became strict. */
  isFirm: boolean;
  readonly #parts: RoleModeParts;
  /** The registry has told this node that the role is not strict any more. Other nodes may hear it later. */
  #hasEnded = false;
  /** When each node was last seen that keeps the mode from changing. It may only be restarting. */
  readonly #objectors = new Map<string, MonotonicMs>();

  constructor(parts: RoleModeParts) {
    this.#parts = parts;
    this.isFirm = parts.wasStrict;
    const isStrict = parts.wasStrict || this.#mustBeStrict || (parts.wantsStrict() && !this.#isOpposed);
    if (isStrict) this.#open();
  }

  /** True while another node has the other mode. No slot gets a new owner then. */
  get isMixed(): boolean {
    for (const { strict } of this.#parts.view.nodes.values()) if (strict !== (this.ledger !== undefined)) return true;
    return false;
  }

  /** True if other nodes have strict records already, so that those of this node are not merged. */
  get isOverruled(): boolean {
    return this.#mustBeStrict;
  }

  /** Called regularly. `areAllHere`: no node that may have records is away. Returns true if `ledger` has changed. */
  tick(areAllHere: boolean, now: MonotonicMs): boolean {
    const { ledger } = this;
    const isAgreed = this.#noteObjectors(now);
    const mayBegin = isAgreed && areAllHere && this.#objectors.size === 0;
    if (ledger === undefined) {
      if (this.#mustBeStrict || mayBegin || (isAgreed && this.isMixed)) this.#open();
    } else this.#tickStrict(ledger, isAgreed, mayBegin, now);
    if (this.ledger === ledger) return false;
    ledger?.close();
    this.#objectors.clear();
    return true;
  }

  #tickStrict(ledger: RegistryLedger, isAgreed: boolean, mayBegin: boolean, now: MonotonicMs): void {
    ledger.tick(now);
    this.isFirm = !ledger.isOver && (this.isFirm || ledger.hasReplicas);
    this.#hasEnded = ledger.isOver;
    const mayEnd = (isAgreed && ledger.isOver) || (!this.isFirm && this.#isOpposed && !this.#mustBeStrict);
    if (mayEnd) this.ledger = undefined;
    else if (ledger.isOver && this.#rows.length > 0) this.#open();
    else if (mayBegin || (isAgreed && this.isMixed && !ledger.hasReplicas)) ledger.endClaims();
  }

  /** Returns true if all nodes that are here ask for the other mode. */
  #noteObjectors(now: MonotonicMs): boolean {
    const { view, wantsStrict } = this.#parts;
    const isStrict = this.ledger !== undefined;
    let isAgreed = wantsStrict() !== isStrict;
    for (const [node, row] of view.nodes) {
      if (wishOf(row) === isStrict) {
        this.#objectors.set(node, now);
        isAgreed = false;
      } else this.#objectors.delete(node);
    }
    for (const [node, seenAt] of this.#objectors) if (now - seenAt > objectionMs) this.#objectors.delete(node);
    return isAgreed;
  }

  #open(): void {
    const { view, ledgerDeps } = this.#parts;
    this.ledger = new RegistryLedger(view.name, !this.isFirm, ledgerDeps());
  }

  get #rows(): readonly RoleRow[] {
    const { nodes, misfits } = this.#parts.view;
    return [...nodes.values(), ...misfits.values()].filter((row) => row !== undefined);
  }

  /** Another node is not strict, and does not want to be. */
  get #isOpposed(): boolean {
    return this.#rows.some((row) => !row.strict && !wishOf(row));
  }

  /** Another node keeps strict records. A node of an earlier release cannot change its mode. */
  get #mustBeStrict(): boolean {
    const rows = this.#rows;
    if (rows.some(({ strict, stance }) => !strict && stance === undefined)) return false;
    if (this.#hasEnded && !this.#parts.wantsStrict() && !rows.some(wishOf)) return false;
    return rows.some(({ strict, stance }) => strict && (stance?.isFirm ?? true));
  }
}

function wishOf({ strict, stance }: RoleRow): boolean {
  return stance?.wantsStrict ?? strict;
}

const objectionMs = 300_000;
