import type { Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import type { Membership } from '../../cluster/membership/api.ts';
import type { SharedTable, TableChange } from '../../cluster/table/api.ts';
import { degradedRow, findStarvation, type Starvation } from './placement-rows.ts';

/**
 * How long a starved node is still listed without news from it. One that hardly runs at all is removed from the
 * cluster, and returns from time to time.
 */
const rememberMs = 120_000;
/** How long a report by gossip must stand. After a single pause, a node is back and well in much less time. */
const confirmMs = 3000;
/** More than any cluster has. */
const nodesMax = 1000;

interface StarvedPeer {
  readonly starvation: Starvation;
  /** True while its `degraded` row is here. */
  readonly hasRow: boolean;
  /** When gossip began to say so. Negative infinity if a row has said so, which needs no confirmation. */
  readonly sinceMs: number;
  /** When the last news of it arrived. */
  readonly seenAtMs: number;
}

/**
 * Tracks the other nodes that are starved of CPU time. Such a node may be too slow to respond to `scalebus status`, so
 * another one has to report it. It may even be too slow to open a link, which its rows need. So it also says that it is
 * starved in its responses to gossip, in the two numbers that are meant for the digest of a table.
 *
 * Those responses also report a single pause, because the node cannot know yet whether it will go on. They count only
 * if a later one agrees, or if the node stays removed from the cluster.
 */
export class StarvedPeers {
  readonly #table: SharedTable;
  readonly #membership: Membership;
  readonly #clock: Clock;
  readonly #peers = new BoundedMap<string, StarvedPeer>(nodesMax);

  /** `findOwn` returns a value while this node is degraded and still starved, or is stalled. */
  constructor(table: SharedTable, membership: Membership, clock: Clock, findOwn: () => Starvation | undefined) {
    this.#table = table;
    this.#membership = membership;
    this.#clock = clock;
    for (const node of table.nodes()) this.#readRow(node);
    table.listen((change) => this.#onChange(change));
    membership.listen(({ kind, member }) => {
      if (kind === 'left') this.#peers.delete(member.name);
    });
    membership.attachDigest('scalebus.starved', {
      own: () => {
        const own = findOwn();
        return { revision: own?.waitingPercent ?? 0, hash: own?.throttledPercent ?? 0 };
      },
      heard: ({ name }, { revision: waitingPercent, hash: throttledPercent }) => {
        if (this.hasRow(name)) return;
        this.#set(name, waitingPercent === 0 ? undefined : { waitingPercent, throttledPercent }, false);
      },
    });
  }

  /** The nodes that are starved, or were when they were last seen. */
  list(): readonly (readonly [name: string, starvation: Starvation])[] {
    const now = this.#clock.now();
    return [...this.#peers]
      .filter(([, { hasRow, seenAtMs }]) => hasRow || now - seenAtMs < rememberMs)
      .filter(([name, { sinceMs, seenAtMs }]) => {
        const isRemoved = this.#membership.findMember(name) === undefined;
        return (isRemoved ? now : seenAtMs) - sinceMs >= confirmMs;
      })
      .map(([name, { starvation }]) => [name, starvation]);
  }

  /** True if the row of a member says that it is starved. */
  hasRow(name: string): boolean {
    return this.#peers.get(name)?.hasRow === true;
  }

  #onChange({ kind, node }: TableChange): void {
    // A node that returns sends all its rows again, so any change shows whether it is still starved.
    if (kind !== 'gone') this.#readRow(node);
    else if (this.hasRow(node.name)) this.#set(node.name, this.#peers.get(node.name)?.starvation, false);
  }

  #readRow(node: TableChange['node']): void {
    const row = this.#table.rowsOf(node).get(degradedRow);
    this.#set(node.name, row && findStarvation(row), true);
  }

  #set(name: string, starvation: Starvation | undefined, hasRow: boolean): void {
    if (starvation === undefined) {
      this.#peers.delete(name);
      return;
    }
    const seenAtMs = this.#clock.now();
    const sinceMs = hasRow ? Number.NEGATIVE_INFINITY : (this.#peers.get(name)?.sinceMs ?? seenAtMs);
    this.#peers.set(name, { starvation, hasRow, sinceMs, seenAtMs });
  }
}
