import type { MonotonicMs } from '../../base/clock.js';
import type { NodeId } from '../../base/ids.js';
import type { Links } from '../../cluster/link/api.js';
import type { Membership } from '../../cluster/membership/api.js';
import type { SharedTable } from '../../cluster/table/api.js';
import { nodeRow, placementCapability, takesPart } from './placement-rows.js';

/** What `PresentNodes` reads. */
export interface PresentNodesParts {
  readonly membership: Membership;
  readonly links: Links;
  readonly table: SharedTable;
}

/** The other nodes that take part in placement, as this node sees them. */
export class PresentNodes {
  readonly #parts: PresentNodesParts;
  readonly #epochs = new Map<string, number>();
  /** Nodes of releases without placement. */
  readonly #without = new Map<string, number>();
  #aloneSince: number | undefined;
  /** Since when there are members whose tables are missing. */
  #unknownSince: MonotonicMs | undefined;
  #unknown: readonly NodeId[] = [];

  constructor(parts: PresentNodesParts) {
    this.#parts = parts;
  }

  get names(): readonly string[] {
    return [...this.#epochs.keys()];
  }

  get epochs(): ReadonlyMap<string, number> {
    return this.#epochs;
  }

  /** The life of a node that is present; `undefined` if it is not. */
  epochOf(node: string): number | undefined {
    return this.#epochs.get(node);
  }

  /** Looks at members and tables again. Returns the nodes that are gone, those of them that shut down gracefully, and whether anything changed. */
  refresh(): { readonly gone: readonly string[]; readonly stopped: readonly string[]; readonly isChanged: boolean } {
    const { table } = this.#parts;
    const found = new Map<string, number>();
    const stopped: string[] = [];
    this.#unknown = this.#others();
    for (const member of this.#unknown) {
      const row = table.rowsOf(member).get(nodeRow);
      if (takesPart(row)) found.set(member.name, member.epoch);
      else if (row !== undefined && this.#epochs.get(member.name) === member.epoch) stopped.push(member.name);
    }
    const gone = [...this.#epochs].filter(([name, epoch]) => found.get(name) !== epoch).map(([name]) => name);
    let isChanged = gone.length > 0;
    for (const name of gone) this.#epochs.delete(name);
    for (const [name, epoch] of found) {
      if (this.#epochs.has(name)) continue;
      this.#epochs.set(name, epoch);
      isChanged = true;
    }
    // The last other node has just answered, so this one was not partitioned.
    if (found.size === 0 && gone.length > 0 && gone.length === stopped.length) {
      this.#aloneSince = Number.NEGATIVE_INFINITY;
    }
    return { gone, stopped, isChanged };
  }

  /**
   * False while there is a member of which this node does not know whether it takes part, and for a second after it has last seen anybody: others
   * may be there that it does not know yet.
   */
  isReady(now: MonotonicMs): boolean {
    if (this.#epochs.size > 0) this.#aloneSince = undefined;
    else this.#aloneSince ??= now;
    if (this.#aloneSince !== undefined && now - this.#aloneSince < aloneMs) return false;
    if (this.#unknown.length > 0) this.#unknown = this.#unknown.filter((member) => !this.#isKnown(member));
    this.#unknownSince = this.#unknown.length === 0 ? undefined : (this.#unknownSince ?? now);
    // If only the link to a member is missing, the other nodes name it in their answers.
    return this.#unknownSince === undefined || (this.#epochs.size > 0 && now - this.#unknownSince > unknownMs);
  }

  /** This node takes part from now on. Others may begin at the same moment. */
  joined(now: MonotonicMs): void {
    if (this.#aloneSince !== undefined) this.#aloneSince = now;
  }

  /** This node was paused. If it was waiting for others, the wait begins again. */
  resumed(pausedAt: MonotonicMs, now: MonotonicMs): void {
    if (this.#aloneSince !== undefined && pausedAt - this.#aloneSince < aloneMs) this.#aloneSince = now;
  }

  #others(): readonly NodeId[] {
    const { membership } = this.#parts;
    // A fixed list has epoch 0 for members that nobody has reached yet.
    return membership.members().filter(({ name, epoch }) => name !== membership.self.name && epoch > 0);
  }

  #isKnown(member: NodeId): boolean {
    const { table, links } = this.#parts;
    if (table.rowsOf(member).has(nodeRow) || this.#without.get(member.name) === member.epoch) return true;
    const peer = links.findLink(member.name)?.peer;
    if (peer?.epoch !== member.epoch || peer.capabilities.has(placementCapability)) return false;
    this.#without.set(member.name, member.epoch);
    return true;
  }
}

/** How long a node that sees nobody waits before it counts itself alone. */
const aloneMs = 1000;
/** Longest wait for the table of a member, if other nodes are there. */
const unknownMs = 10_000;
