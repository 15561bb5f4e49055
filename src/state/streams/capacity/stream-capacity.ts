import { findHeapShares } from '../../../cluster/access/heap-guard.js';
import { countPatterns, weighPatterns } from '../../../cluster/access/pattern-size.js';
import { tableLimits } from '../../../cluster/table/machine/table-limits.js';
import { ClusterError } from '../../../base/errors.js';
import type { Unlisten } from '../../../base/listeners.js';
import { nearShare } from '../../../base/heap-table.js';
import type { StreamDefinition } from '../api.js';
import type { LocalStreamsParts } from '../stream-context.js';
import { countPlaceBytes } from '../stream-directory.js';
import { checkTenantCapacity } from './tenant-capacity.js';

type CapacityParts = Pick<LocalStreamsParts, 'self' | 'directory' | 'clock' | 'readHeap'>;

/** Rough bytes of the heap. Of a stream that lives elsewhere, a node keeps only the definition and the routes. */
const costs = { stream: 24_576, known: 2048, pattern: 500, source: 16_384, edgeSource: 200 };
/** The row of a replicated stream also names their nodes. */
const copyNamesBytes = 512;

/** The heap that the streams of one node take. It limits only new streams and larger definitions, so that stored ones always open. */
export class StreamCapacity {
  readonly #parts: CapacityParts;
  readonly #holdsCopy: (name: string) => boolean;
  readonly #weights = new Map<string, number>();
  #bytes = 0;
  /** From the first definition on, because most nodes define nothing. */
  #unlisten: Unlisten | undefined;

  constructor(parts: CapacityParts, holdsCopy: (name: string) => boolean) {
    this.#parts = parts;
    this.#holdsCopy = holdsCopy;
  }

  /** Runs `store` if this node can keep a stream with the definition. Otherwise it rejects with `too-large` or `overloaded`. */
  async admit(name: string, definition: StreamDefinition, store: () => Promise<void>): Promise<void> {
    this.#checkLength(name, definition);
    const heap = this.#parts.readHeap?.();
    if (heap === undefined) return store();
    // The documents of one `apply` were checked before the first of them was stored.
    checkTenantCapacity(this.#parts.directory, { name, topics: definition.topics ?? [] }, heap.limitBytes);
    this.#unlisten ??= this.#follow();
    const more = Math.max(0, weigh(definition, true) - (this.#weights.get(name) ?? 0));
    if (more > 0 && findHeapShares(heap, { all: this.#bytes + more, stored: 0, left: 0 }).used >= nearShare) {
      const remedy = 'remove other streams, define it on another node, or raise --max-old-space-size';
      const text = `the heap of node ${this.#parts.self} is too full for stream ${name}: ${remedy}`;
      throw new ClusterError('overloaded', text, { ran: false });
    }
    // Definitions that come together would all find capacity.
    this.#bytes += more;
    try {
      return await store();
    } finally {
      this.#bytes -= more;
    }
  }

  stop(): void {
    this.#unlisten?.();
  }

  /** A stream that is stored and cannot be announced would fail each later start. */
  #checkLength(name: string, definition: StreamDefinition): void {
    const { self: leader, clock } = this.#parts;
    const bytes = countPlaceBytes({ home: leader, definition, createdMs: clock.wallMs() });
    const bytesMax = tableLimits.valueBytesMax - ((definition.copies ?? 1) > 1 ? copyNamesBytes : 0);
    if (bytes <= bytesMax) return;
    const text = `the definition of stream ${name} takes ${bytes} bytes, and may take ${bytesMax}: use wildcards`;
    throw new ClusterError('too-large', text, { ran: false });
  }

  #follow(): Unlisten {
    const { directory } = this.#parts;
    for (const name of directory.names()) this.#count(name);
    return directory.listen((name) => this.#count(name));
  }

  #count(name: string): void {
    const { self, directory } = this.#parts;
    const place = directory.find(name);
    this.#bytes -= this.#weights.get(name) ?? 0;
    this.#weights.delete(name);
    if (place?.present !== true) return;
    const bytes = weigh(place.definition, place.home === self || this.#holdsCopy(name));
    this.#weights.set(name, bytes);
    this.#bytes += bytes;
  }
}

/** A follower weighs as much as its leader, which it may become. */
function weigh({ topics = [], sources = [] }: StreamDefinition, isHere: boolean): number {
  let bytes = isHere ? costs.stream + weighPatterns(topics) : costs.known + costs.pattern * countPatterns(topics);
  // The patterns of sources are not expanded.
  for (const topic of sources.flatMap((source) => source.topics ?? [])) bytes += costs.pattern + topic.length;
  for (const { edge } of sources) bytes += isHere && edge === undefined ? costs.source : costs.edgeSource;
  return bytes;
}
