import type { ReplicationParts } from './replication-context.ts';

/**
 * Time that a leader waits before it hands over to a preferred leader. Nodes that start together do not begin their
 * work at the same moment, so this node may yet turn out to have such work itself.
 */
const handoverDelayMs = 2000;

/**
 * Tracks the nodes to which a leader should hand over its stream. A node announces itself in the directory as a
 * _preferred leader_ if it has work that only the leader can do, such as sending the queue of a bridge.
 */
export class PreferredLeaders {
  /** The preferred leaders. Empty while this node has such work itself. */
  nodes: readonly string[] = [];
  readonly #stream: string;
  readonly #parts: Pick<ReplicationParts, 'directory' | 'clock'>;
  /** Since when there has been a preferred leader, or `undefined` while there is none. */
  #sinceMs: number | undefined;

  constructor(stream: string, parts: Pick<ReplicationParts, 'directory' | 'clock'>) {
    this.#stream = stream;
    this.#parts = parts;
  }

  /** True if the last update has found a preferred leader, also one that is too new for `nodes`. */
  get isPending(): boolean {
    return this.#sinceMs !== undefined;
  }

  /**
   * Recomputes `nodes`. It includes `avoided` (degraded) nodes only if no other node has the work. It is empty on a
   * stopping node, which has its own handover.
   */
  update(isLeaving: boolean, avoided: readonly string[]): void {
    const { directory, clock } = this.#parts;
    const all =
      isLeaving || directory.isPreferredLeader(this.#stream) ? [] : directory.findPreferredLeaders(this.#stream);
    const healthy = all.filter((name) => !avoided.includes(name));
    const nodes = healthy.length > 0 ? healthy : all;
    this.#sinceMs = nodes.length === 0 ? undefined : (this.#sinceMs ?? clock.now());
    this.nodes = this.#sinceMs !== undefined && clock.now() - this.#sinceMs >= handoverDelayMs ? nodes : [];
  }
}
