import type { MonotonicMs } from '../../base/clock.ts';
import type { NodeId } from '../../base/ids.ts';
import type { Membership } from '../../cluster/membership/api.ts';
import type { SharedTable } from '../../cluster/table/api.ts';
import { nodeRowKey, takesPart } from '../../host/placement-node-row.ts';

export interface PresentNodesDeps {
  readonly membership: Membership;
  readonly table: SharedTable;
}

/**
 * Tracks the *present* nodes for `NodePlacement`: the other members of the cluster whose row in the shared table says
 * that they take part in placement. A node needs their consent before it takes keys over, so this class also decides
 * when the list is complete enough for that (`isReady`).
 */
export class PresentNodes {
  /** Whether the node that went most recently had announced its shutdown; `undefined` until one has gone. */
  lastDeparture: 'stopped' | 'lost' | undefined;
  readonly #deps: PresentNodesDeps;
  /** The epoch of each present node, by name. A node has a higher one after each restart. */
  readonly #epochs = new Map<string, number>();
  /** Since when no other node has been present; `undefined` while one is. `-Infinity` skips the wait of `isReady`. */
  #aloneSince: number | undefined;
  /** Since when the table of at least one member has been missing. */
  #undeterminedSince: MonotonicMs | undefined;
  /** Members of which this node does not know yet whether they take part. */
  #undeterminedMembers: readonly NodeId[] = [];

  constructor(deps: PresentNodesDeps) {
    this.#deps = deps;
  }

  get names(): readonly string[] {
    return [...this.#epochs.keys()];
  }

  get epochs(): ReadonlyMap<string, number> {
    return this.#epochs;
  }

  /** The epoch of a present node; `undefined` if it is not present. */
  epochOf(node: string): number | undefined {
    return this.#epochs.get(node);
  }

  /**
   * Recomputes the present nodes from the members and their tables. Returns the nodes that are gone, those of them that
   * shut down gracefully, and whether anything changed.
   */
  refresh(): { readonly gone: readonly string[]; readonly stopped: readonly string[]; readonly isChanged: boolean } {
    const { table } = this.#deps;
    const currentEpochs = new Map<string, number>();
    const stopped: string[] = [];
    // Start with all other members. `isReady` removes those whose participation is known.
    this.#undeterminedMembers = this.#listOtherMembers();
    for (const member of this.#undeterminedMembers) {
      const row = table.rowsOf(member).get(nodeRowKey);
      if (takesPart(row)) currentEpochs.set(member.name, member.epoch);
      else if (row !== undefined && this.#epochs.get(member.name) === member.epoch) stopped.push(member.name);
    }
    const gone = [...this.#epochs].filter(([name, epoch]) => currentEpochs.get(name) !== epoch).map(([name]) => name);
    let isChanged = gone.length > 0;
    for (const name of gone) this.#epochs.delete(name);
    for (const [name, epoch] of currentEpochs) {
      if (this.#epochs.has(name)) continue;
      this.#epochs.set(name, epoch);
      isChanged = true;
    }
    if (gone.length > 0) this.lastDeparture = gone.length === stopped.length ? 'stopped' : 'lost';
    // The last other node has just announced its shutdown, so this one was not partitioned, and need not wait.
    if (currentEpochs.size === 0 && gone.length > 0 && gone.length === stopped.length) {
      this.#aloneSince = Number.NEGATIVE_INFINITY;
    }
    return { gone, stopped, isChanged };
  }

  /**
   * False while it is unknown whether some member takes part, and for a second after this node last saw any other,
   * because there may be nodes that it does not know yet.
   */
  isReady(now: MonotonicMs): boolean {
    if (this.#epochs.size > 0) this.#aloneSince = undefined;
    else this.#aloneSince ??= now;
    if (this.#aloneSince !== undefined && now - this.#aloneSince < aloneMs) return false;
    if (this.#undeterminedMembers.length > 0) {
      const { table } = this.#deps;
      this.#undeterminedMembers = this.#undeterminedMembers.filter((member) => !table.rowsOf(member).has(nodeRowKey));
    }
    this.#undeterminedSince = this.#undeterminedMembers.length === 0 ? undefined : (this.#undeterminedSince ?? now);
    // Stop waiting after `memberTableWaitMs`. If the table is missing only because this node has no link to the member,
    // the other nodes name that member in their responses to a takeover, so its consent is still required.
    return (
      this.#undeterminedSince === undefined ||
      (this.#epochs.size > 0 && now - this.#undeterminedSince > memberTableWaitMs)
    );
  }

  /**
   * Called when this node begins to host its first role (kind of keys). Restarts the wait for other nodes, which may be
   * starting at the same moment.
   */
  joined(now: MonotonicMs): void {
    if (this.#aloneSince !== undefined) this.#aloneSince = now;
  }

  /** Called after a pause of the process. If the node was waiting for others, the wait restarts. */
  resumed(pausedAt: MonotonicMs, now: MonotonicMs): void {
    if (this.#aloneSince !== undefined && pausedAt - this.#aloneSince < aloneMs) this.#aloneSince = now;
  }

  #listOtherMembers(): readonly NodeId[] {
    const { membership } = this.#deps;
    // With a static member list, epoch 0 marks a member that no node has reached yet.
    return membership.members().filter(({ name, epoch }) => name !== membership.self.name && epoch > 0);
  }
}

/** How long a node that sees no other waits before it considers itself alone. */
const aloneMs = 1000;
/** Max wait for the table of a member, if other nodes are present. */
const memberTableWaitMs = 10_000;
