import { ClusterError } from '../../../base/errors.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import type { StoppageParts } from '../stoppage.ts';

/**
 * Estimated heap size of each kind of position, without its name. A follower is larger, because it is a stream
 * consumer.
 */
const positionBytes = { log: 512, follower: 8192 } as const;
/**
 * Heap bytes for each character of a name. It is stored both here and in the stream, with up to two bytes per
 * character.
 */
const characterBytes = 4;
const remedy =
  'Find out why the edge has so many logs, and remove its unused consumers. Then restart this node, if necessary with a larger heap.';

/** The positions that one edge has registered. */
interface EdgeUsage {
  readonly countedPositions: Set<string>;
  /** Streams whose stored followers are already counted in `countedPositions` and `storedBytes`. */
  readonly scannedStreams: Set<string>;
  /** Estimated heap size of the positions that the edge has registered since this node started. */
  bytes: number;
  /** Estimated heap size of the followers that were already stored in streams. */
  storedBytes: number;
  /** Whether the warning about the limit has been raised. */
  isReported: boolean;
}

/**
 * Limits the heap that an edge, a remote cluster, can fill on its hub with positions, through this node. A position
 * records how far the records of a stream have been copied. There are two kinds:
 * - `log`: the edge sends one of its logs to a stream of the hub, which stores how much of it has arrived.
 * - `follower`: the edge copies a stream of the hub, which stores the progress as a consumer named `EDGE.NAME`.
 *
 * The edge chooses the names, so it could create any number of them. A stream cannot evict a position, or it would
 * store records twice. So at the limit new positions are refused, and their records stay on the edge.
 */
export class EdgePositions {
  readonly #parts: StoppageParts;
  readonly #bytesMax: number;
  readonly #edges = new Map<string, EdgeUsage>();
  /** Cached consumer names by stream, so that all edges share one request. */
  readonly #consumers = new Map<string, Promise<readonly string[]>>();

  constructor(parts: StoppageParts, heapLimitBytes = Number.POSITIVE_INFINITY) {
    this.#parts = parts;
    this.#bytesMax = shareOfHeap('edgePositions', heapLimitBytes);
  }

  /** Counts a position in a stream of the hub, unless it is already counted. Throws `protocol` or `overloaded`. */
  admit(edge: string, kind: keyof typeof positionBytes, stream: string, name: unknown): void {
    if (typeof name !== 'string') throw new ClusterError('protocol', `the name of a ${kind} must be a string`);
    const usage = this.#usageOf(edge);
    const key = [kind, stream, name].join(' ');
    if (usage.countedPositions.has(key)) return;
    const bytes = usage.bytes + estimateBytes(kind, key);
    // The counts are only in memory, so after a restart an edge registers all its logs again. Followers from before the
    // restart are ignored for that, because they could fill the limit and lock out logs that already exist.
    if (bytes + (kind === 'follower' ? usage.storedBytes : 0) > this.#bytesMax) throw this.#refuse(edge, usage);
    usage.countedPositions.add(key);
    usage.bytes = bytes;
  }

  /**
   * Counts the followers that an edge had in a stream before this node started, even above the limit. `list` returns
   * the stream's consumer names, and its errors are passed on. The same is not possible for the positions of logs,
   * because their stored names do not say which edge they belong to.
   */
  async countStored(edge: string, stream: string, list: () => Promise<readonly string[]>): Promise<void> {
    const listing = this.#consumers.get(stream) ?? list();
    this.#consumers.set(stream, listing);
    const consumers = await listing.catch((error: unknown) => {
      this.#consumers.delete(stream);
      throw error;
    });
    const usage = this.#usageOf(edge);
    if (usage.scannedStreams.has(stream)) return;
    usage.scannedStreams.add(stream);
    for (const consumer of consumers.filter((name) => name.startsWith(`${edge}.`))) {
      const key = ['follower', stream, consumer.slice(edge.length + 1)].join(' ');
      usage.countedPositions.add(key);
      usage.storedBytes += estimateBytes('follower', key);
    }
  }

  #usageOf(edge: string): EdgeUsage {
    const usage = this.#edges.get(edge) ?? {
      countedPositions: new Set(),
      scannedStreams: new Set(),
      bytes: 0,
      storedBytes: 0,
      isReported: false,
    };
    this.#edges.set(edge, usage);
    return usage;
  }

  #refuse(edge: string, usage: EdgeUsage): ClusterError {
    const message = `edge ${edge} has named ${usage.countedPositions.size} logs and followers, and the hub cannot track more`;
    if (!usage.isReported) {
      this.#parts.logger.error('a hub takes no further logs of an edge', {
        edge,
        count: usage.countedPositions.size,
        remedy,
      });
      this.#parts.concerns.raise({
        check: 'edge',
        kind: 'stopped',
        subject: `new logs of edge ${edge}`,
        message,
        remedy,
      });
    }
    usage.isReported = true;
    return new ClusterError('overloaded', message, { ran: false });
  }
}

function estimateBytes(kind: keyof typeof positionBytes, key: string): number {
  return positionBytes[kind] + characterBytes * key.length;
}
