import { findHeapShares } from '../../../cluster/access/heap-guard.ts';
import { countPatterns, weighPatterns } from '../../../cluster/access/pattern-size.ts';
import { tableLimits } from '../../../cluster/table/machine/table-limits.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { nearlyFullShare } from '../../../base/heap-table.ts';
import type { StreamDefinition } from '../api.ts';
import type { LocalStreamsParts } from '../stream-context.ts';
import { countPlaceBytes } from '../stream-directory.ts';
import { checkTenantCapacity } from './tenant-capacity.ts';

type CapacityParts = Pick<LocalStreamsParts, 'self' | 'directory' | 'clock' | 'readHeap'>;

/**
 * Estimated heap bytes:
 *
 * - `stream`: the base cost of a stream with a replica on this node.
 * - `known`: that of a stream that is stored elsewhere, of which this node holds only the definition and the routes.
 * - `pattern`: one topic pattern.
 * - `source`: one other stream whose records are copied into this one, if this node does the copying.
 * - `edgeSource`: such a stream at an edge (a remote site), or one that another node copies.
 */
const costs = { stream: 24_576, known: 2048, pattern: 500, source: 16_384, edgeSource: 200 };
/**
 * Each stream has a row in the *directory*, the table of all streams that the nodes share. The row of a replicated
 * stream also has the node names of its replicas, for which this many bytes are reserved.
 */
const replicaNamesBytes = 512;

/**
 * Admission control for stream definitions. It estimates the heap that the streams of one node use, and refuses a
 * definition that would bring the node close to its heap limit. Only new streams and larger definitions are refused, so
 * stored streams always open.
 */
export class StreamCapacity {
  readonly #parts: CapacityParts;
  readonly #hasReplica: (name: string) => boolean;
  /** The estimated heap bytes of each stream, by name. `#bytes` is their sum, plus the bytes reserved by `admit`. */
  readonly #bytesByStream = new Map<string, number>();
  #bytes = 0;
  /**
   * Unsubscribes from the directory, this node's table of all streams in the cluster. The subscription starts with the
   * first definition, because most nodes define no stream.
   */
  #unlisten: Unlisten | undefined;

  constructor(parts: CapacityParts, hasReplica: (name: string) => boolean) {
    this.#parts = parts;
    this.#hasReplica = hasReplica;
  }

  /**
   * Runs `store` if this node has capacity for a stream with this definition. Otherwise rejects with `too-large` or
   * `overloaded`.
   */
  async admit(name: string, definition: StreamDefinition, store: () => Promise<void>): Promise<void> {
    this.#checkLength(name, definition);
    const heap = this.#parts.readHeap?.();
    if (heap === undefined) return store();
    // A tenant's streams have a heap limit of their own, which was checked when its YAML document was applied. Check it
    // again, because `apply` checks all documents before it creates the first stream, so together they may exceed it.
    checkTenantCapacity(this.#parts.directory, { name, topics: definition.topics ?? [] }, heap.limitBytes);
    this.#unlisten ??= this.#watchDirectory();
    // Refuse if the streams would take nearly all of the heap that the rest of the process leaves free.
    const addedBytes = Math.max(0, estimateBytes(definition, true) - (this.#bytesByStream.get(name) ?? 0));
    if (
      addedBytes > 0 &&
      findHeapShares(heap, { all: this.#bytes + addedBytes, stored: 0, leftover: 0 }).used >= nearlyFullShare
    ) {
      const remedy = 'remove other streams, define it on another node, or raise --max-old-space-size';
      const message = `the heap of node ${this.#parts.self} is too full for stream ${name}: ${remedy}`;
      throw new ClusterError('overloaded', message, { ran: false });
    }
    // Reserve the bytes while storing. Concurrent definitions would otherwise all see the same free capacity.
    this.#bytes += addedBytes;
    try {
      return await store();
    } finally {
      this.#bytes -= addedBytes;
    }
  }

  stop(): void {
    this.#unlisten?.();
  }

  /**
   * Rejects a definition that is too large for the stream's row in the directory, which is announced to other nodes. If
   * it were stored, every later start of the node would fail.
   */
  #checkLength(name: string, definition: StreamDefinition): void {
    const { self: leader, clock } = this.#parts;
    const bytes = countPlaceBytes({ home: leader, definition, createdMs: clock.wallMs() });
    const bytesMax = tableLimits.valueBytesMax - ((definition.copies ?? 1) > 1 ? replicaNamesBytes : 0);
    if (bytes <= bytesMax) return;
    const message = `the definition of stream ${name} takes ${bytes} bytes, and may take ${bytesMax}: use wildcards`;
    throw new ClusterError('too-large', message, { ran: false });
  }

  #watchDirectory(): Unlisten {
    const { directory } = this.#parts;
    for (const name of directory.names()) this.#updateEstimate(name);
    return directory.listen((name) => this.#updateEstimate(name));
  }

  #updateEstimate(name: string): void {
    const { self, directory } = this.#parts;
    const location = directory.find(name);
    this.#bytes -= this.#bytesByStream.get(name) ?? 0;
    this.#bytesByStream.delete(name);
    // `present` means that the stream's leader (`home`) is online.
    if (location?.present !== true) return;
    const bytes = estimateBytes(location.definition, location.home === self || this.#hasReplica(name));
    this.#bytesByStream.set(name, bytes);
    this.#bytes += bytes;
  }
}

/**
 * Estimates the heap bytes of a stream. `isHere` is true if this node has a replica. A follower counts as much as a
 * leader, because it may become one.
 */
function estimateBytes({ topics = [], sources = [] }: StreamDefinition, isHere: boolean): number {
  let bytes = isHere ? costs.stream + weighPatterns(topics) : costs.known + costs.pattern * countPatterns(topics);
  // A pattern with alternatives, such as `/device/a,b`, counts once for each of them among the stream's own topics.
  // Among those of a source it is not expanded, and counts once.
  for (const topic of sources.flatMap((source) => source.topics ?? [])) bytes += costs.pattern + topic.length;
  for (const { edge } of sources) bytes += isHere && edge === undefined ? costs.source : costs.edgeSource;
  return bytes;
}
