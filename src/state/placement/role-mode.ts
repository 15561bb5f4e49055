import type { MonotonicMs } from '../../base/clock.ts';
import type { RoleRow } from './placement-rows.ts';
import { RegistryLedger, type RegistryLedgerDeps } from './registry-ledger.ts';
import type { RoleView } from './role-view.ts';

export interface RoleModeDeps {
  readonly view: RoleView;
  /** Whether this node requests strict mode, given the mode that it is in. */
  readonly requestsStrict: (isStrict: boolean) => boolean;
  /** The mode that `requestsStrict` is given before the role has one. */
  readonly isPresumedStrict: boolean;
  readonly hasRegistry: () => boolean;
  /** True if the data directory records that the role was strict. */
  readonly wasStrict: boolean;
  readonly ledgerDeps: () => RegistryLedgerDeps;
}

/**
 * Decides whether a role (one kind of keys, such as the objects of one type) is strict on this node. In *strict* mode,
 * each owner writes a *claim* with its replicas to the registry through a `RegistryLedger`, so that a key never has two
 * owners. In the other mode both sides of a partition continue, and are merged later. `HostedRole` ticks this class.
 *
 * Each node publishes a row in a shared table, with the mode that it is in (`strict`) and the mode that its definition
 * requests (`stance.wantsStrict`).
 *
 * A role keeps its mode until all of its nodes request the other one, so a definition can change node by node. If a
 * non-strict node meets one that has strict records, it becomes strict too.
 */
export class RoleMode {
  /** Set while the role is strict. */
  ledger: RegistryLedger | undefined;
  /**
   * True if the registry has listed replicas since the role became strict. From then on, only a write to the registry
   * ends strict mode.
   */
  hasListedReplicas: boolean;
  readonly #deps: RoleModeDeps;
  /**
   * True if the registry has notified this node that the role is no longer strict. Other nodes may learn that later.
   */
  #hasStrictModeEnded = false;
  /**
   * The nodes that request the current mode, and so block a change, with the time they were last seen. A node that is
   * gone still counts for `objectionMs`, because it may only be restarting.
   */
  readonly #objectors = new Map<string, MonotonicMs>();

  constructor(deps: RoleModeDeps) {
    this.#deps = deps;
    this.hasListedReplicas = deps.wasStrict;
    const isRequested = deps.requestsStrict(deps.isPresumedStrict);
    const isStrict = deps.wasStrict || this.#mustBeStrict || (isRequested && !this.#isAnyPeerAgainstStrict);
    if (isStrict) this.#createLedger();
  }

  get requestsStrict(): boolean {
    return this.#deps.requestsStrict(this.ledger !== undefined);
  }

  /** True while another node is in the other mode. No slot (group of keys) gets a new owner then. */
  get isMixed(): boolean {
    for (const { strict } of this.#deps.view.nodes.values()) if (strict !== (this.ledger !== undefined)) return true;
    return false;
  }

  /** True if other nodes already have strict records, so that this node's records are discarded instead of merged. */
  get isOverruled(): boolean {
    return this.#mustBeStrict;
  }

  /**
   * Changes the mode if the nodes agree, and returns true if `ledger` has changed. Called regularly. `areAllPresent` is
   * true if no node that may have records is absent.
   */
  tick(areAllPresent: boolean, now: MonotonicMs): boolean {
    const { ledger } = this;
    const allRequestOtherMode = this.#noteObjectors(now);
    const maySwitch = allRequestOtherMode && areAllPresent && this.#objectors.size === 0;
    if (ledger === undefined) {
      // If the modes are already mixed and all present nodes agree, the switch is under way, so do not wait for absent
      // nodes.
      if (this.#mustBeStrict || maySwitch || (allRequestOtherMode && this.isMixed)) this.#createLedger();
    } else this.#tickStrict(ledger, allRequestOtherMode, maySwitch, now);
    if (this.ledger === ledger) return false;
    ledger?.close();
    this.#objectors.clear();
    return true;
  }

  /**
   * Continues or ends strict mode. `maySwitch` is true if all present nodes request the other mode, and no absent node
   * may have records or has objected recently.
   */
  #tickStrict(ledger: RegistryLedger, allRequestOtherMode: boolean, maySwitch: boolean, now: MonotonicMs): void {
    ledger.tick(now);
    this.hasListedReplicas = !ledger.isOver && (this.hasListedReplicas || ledger.hasReplicas);
    this.#hasStrictModeEnded = ledger.isOver;
    // Leaving strict mode takes two steps: a node voids all claims in the registry (`endClaims`), and each node then
    // sees `ledger.isOver`. The cases below are:
    // 1. The claims are void and all nodes agree, so strict mode ends here. It also ends without the registry if no
    //    replicas were ever listed, and another node is against strict mode or all agree and there is no registry.
    // 2. The claims are void, but some node still requests strict mode, so it continues with a new ledger.
    // 3. The nodes agree to switch, so this node voids the claims.
    if ((allRequestOtherMode && ledger.isOver) || this.#mayEndUnlisted(allRequestOtherMode)) this.ledger = undefined;
    else if (ledger.isOver && this.#peerRows.length > 0) this.#createLedger();
    else if (maySwitch || (allRequestOtherMode && this.isMixed && !ledger.hasReplicas)) ledger.endClaims();
  }

  #mayEndUnlisted(allRequestOtherMode: boolean): boolean {
    if (this.hasListedReplicas || this.#mustBeStrict) return false;
    return this.#isAnyPeerAgainstStrict || (allRequestOtherMode && !this.#deps.hasRegistry());
  }

  /** Updates `#objectors`. Returns true if all present nodes request the other mode. */
  #noteObjectors(now: MonotonicMs): boolean {
    const { view } = this.#deps;
    const isStrict = this.ledger !== undefined;
    let allRequestOtherMode = this.requestsStrict !== isStrict;
    for (const [node, row] of view.nodes) {
      if (row.stance.wantsStrict === isStrict) {
        this.#objectors.set(node, now);
        allRequestOtherMode = false;
      } else this.#objectors.delete(node);
    }
    for (const [node, seenAt] of this.#objectors) if (now - seenAt > objectionMs) this.#objectors.delete(node);
    return allRequestOtherMode;
  }

  #createLedger(): void {
    const { view, ledgerDeps } = this.#deps;
    this.ledger = new RegistryLedger(view.name, !this.hasListedReplicas, ledgerDeps());
  }

  get #peerRows(): readonly RoleRow[] {
    return [...this.#deps.view.nodes.values()];
  }

  /** True if another node neither is strict nor requests it. */
  get #isAnyPeerAgainstStrict(): boolean {
    return this.#peerRows.some((row) => !row.strict && !row.stance.wantsStrict);
  }

  /** True if another node holds strict records, so that this node must be strict too. */
  get #mustBeStrict(): boolean {
    const rows = this.#peerRows;
    // Strict mode has ended and no node wants it back, so rows that still say `strict` are only outdated.
    const isRequested = this.requestsStrict || rows.some(({ stance }) => stance.wantsStrict);
    if (this.#hasStrictModeEnded && !isRequested) return false;
    return rows.some(({ strict, stance }) => strict && stance.isFirm);
  }
}

const objectionMs = 300_000;
