import type { PayloadView } from '../../../base/payload-view.ts';
import { Assembly } from './assembly.ts';
import type { EngineOptions } from './rsocket-options.ts';
import type { SlabPool } from './send-buffer.ts';

/** The part of a stream that holds its partly received payload. */
export interface AssemblyHolder {
  assembly: Assembly | undefined;
}

/**
 * Reassembles the RSocket payloads that arrive in fragments on one connection. An `Assembly` holds the fragments of one
 * payload. This class limits the size of each payload, of its metadata, and of all payloads together, so that a peer
 * cannot exhaust the memory.
 */
export class Assemblies {
  #options: EngineOptions;
  readonly #pool: SlabPool;
  #bytes = 0;

  constructor(options: EngineOptions, pool: SlabPool) {
    this.#options = options;
    this.#pool = pool;
  }

  /** Allocated bytes, including those for announced lengths. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Lowers the limit for one payload, and the total limit to twice that. */
  limit(payloadMaxBytes: number): void {
    const options = this.#options;
    this.#options = {
      ...options,
      payloadMaxBytes: Math.min(options.payloadMaxBytes, payloadMaxBytes),
      assemblyMaxBytes: Math.min(options.assemblyMaxBytes, 2 * payloadMaxBytes),
    };
  }

  /**
   * Records the payload length that the sender announced after the first fragment. The memory is allocated later,
   * within the limits. Returns false if no payload is being reassembled, or the length is invalid.
   */
  announce(stream: AssemblyHolder, length: number): boolean {
    if (stream.assembly === undefined || length < 1) return false;
    stream.assembly.announced = length;
    return true;
  }

  /** Adds a fragment. `'too-large'` and `'malformed'` change nothing; the caller then ends the stream. */
  add(stream: AssemblyHolder, flags: number, fragment: PayloadView): 'added' | 'too-large' | 'malformed' {
    const byteCount = fragment.dataEnd - fragment.metadataStart;
    const heldBefore = stream.assembly?.heldBytes ?? 0;
    const length = (stream.assembly?.length ?? 0) + byteCount;
    const metadataBytes = (stream.assembly?.metadataBytes ?? 0) + fragment.metadataLength;
    if (metadataBytes > this.#options.metadataMaxBytes) return 'too-large';
    const extraBytes = Math.max(0, length - heldBefore);
    if (length > this.#options.payloadMaxBytes || this.#bytes + extraBytes > this.#options.assemblyMaxBytes) {
      return 'too-large';
    }
    const assembly = (stream.assembly ??= new Assembly(this.#pool, 0));
    if (assembly.announced > 0 && this.#mayAllocate(assembly)) assembly.allocateAnnounced();
    const isAdded = assembly.add(fragment);
    // The announced length stays allocated even if this fragment is rejected; `take` subtracts all of it.
    this.#bytes += assembly.heldBytes - heldBefore;
    if (!isAdded) return 'malformed';
    assembly.flags |= flags;
    return 'added';
  }

  #mayAllocate({ announced, length, heldBytes }: Assembly): boolean {
    if (announced > length * announcedRatioMax || announced > this.#options.payloadMaxBytes) return false;
    return this.#bytes + announced - heldBytes <= this.#options.assemblyMaxBytes;
  }

  /** Removes the payload from the stream and returns it. */
  take(stream: AssemblyHolder): Assembly | undefined {
    const assembly = stream.assembly;
    if (assembly === undefined) return undefined;
    stream.assembly = undefined;
    this.#bytes -= assembly.heldBytes;
    return assembly;
  }
}

/** Maximum ratio of announced to received bytes at which the announced length is allocated. */
const announcedRatioMax = 256;
