import { ClusterError } from '../../../base/errors.ts';
import type { NodeId } from '../../../base/ids.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { DigestSource } from '../api.ts';
import { tableNumber } from './message-codec.ts';
import { attachedTablesMax } from './message-fields.ts';
import type { NumberedDigest } from './messages.ts';

/**
 * Lets replicated tables, such as that of services, notice a missed update without traffic of their own. Each attaches
 * under a name and provides a digest, which is its revision and hash. This class supplies this node's digests for the
 * acks of gossip probes, and passes those of other nodes to the tables.
 */
export class TableDigests {
  /** By `tableNumber`, the 16-bit hash of the name that identifies a table on the wire. */
  readonly #sources = new Map<number, { readonly name: string; readonly source: DigestSource }>();

  /**
   * Registers a table. `source.own` returns its local digest, and `source.heard` receives those of other nodes. Throws
   * `invalid-options` for more than 16 tables, a repeated name, or a name whose hash collides with that of another.
   */
  attach(name: string, source: DigestSource): Unlisten {
    const number = tableNumber(name);
    const other = this.#sources.get(number);
    if (other !== undefined) {
      throw new ClusterError('invalid-options', `table ${name} cannot ride on gossip beside ${other.name}; rename it`);
    }
    if (this.#sources.size >= attachedTablesMax) {
      throw new ClusterError(
        'invalid-options',
        `table ${name} is more than the ${attachedTablesMax} that ride on gossip`,
      );
    }
    const entry = { name, source };
    this.#sources.set(number, entry);
    return () => {
      if (this.#sources.get(number) === entry) this.#sources.delete(number);
    };
  }

  /** This node's digests, for the next ack. */
  own(): readonly NumberedDigest[] {
    if (this.#sources.size === 0) return noDigests;
    const digests: NumberedDigest[] = [];
    for (const [table, { source }] of this.#sources) {
      const { revision, hash } = source.own();
      digests.push({ table, revision, hash });
    }
    return digests;
  }

  /** Passes another node's digests to the attached tables. Tables that are not attached here are skipped. */
  receive(from: NodeId, digests: readonly NumberedDigest[]): void {
    for (const { table, revision, hash } of digests) this.#sources.get(table)?.source.heard(from, { revision, hash });
  }
}

const noDigests: readonly NumberedDigest[] = [];
