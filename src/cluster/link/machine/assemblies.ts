import type { PayloadView } from '../../../base/payload-view.js';
import { Assembly } from './assembly.js';
import type { EngineOptions } from './rsocket-options.js';
import type { SlabPool } from './send-buffer.js';

/** A stream, as far as its unfinished payload goes. */
export interface AssemblyPlace {
  assembly: Assembly | undefined;
}

/** All unfinished payloads of one connection. Limits the size of each payload, of its metadata, and of all payloads together. */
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

  /** Lowers the limit of one payload, and that of all to twice as much. */
  limit(payloadMaxBytes: number): void {
    const options = this.#options;
    this.#options = {
      ...options,
      payloadMaxBytes: Math.min(options.payloadMaxBytes, payloadMaxBytes),
      assemblyMaxBytes: Math.min(options.assemblyMaxBytes, 2 * payloadMaxBytes),
    };
  }

  /** The sender announced the length of a payload, after its first fragment. Memory for it is allocated later, within the limits. */
  announce(stream: AssemblyPlace, length: number): boolean {
    if (stream.assembly === undefined || length < 1) return false;
    stream.assembly.announced = length;
    return true;
  }

  /** Adds a fragment. `'too-large'` and `'malformed'` change nothing; the caller then ends the stream. */
  add(stream: AssemblyPlace, flags: number, fragment: PayloadView): 'added' | 'too-large' | 'malformed' {
    const byteCount = fragment.dataEnd - fragment.metadataStart;
    const before = stream.assembly?.heldBytes ?? 0;
    const length = (stream.assembly?.length ?? 0) + byteCount;
    const metadataBytes = (stream.assembly?.metadataBytes ?? 0) + fragment.metadataLength;
    if (metadataBytes > this.#options.metadataMaxBytes) return 'too-large';
    const more = Math.max(0, length - before);
    if (length > this.#options.payloadMaxBytes || this.#bytes + more > this.#options.assemblyMaxBytes) {
      return 'too-large';
    }
    const assembly = (stream.assembly ??= new Assembly(this.#pool, 0));
    if (assembly.announced > 0 && this.#mayAllocate(assembly)) assembly.allocateAnnounced();
    const isAdded = assembly.add(fragment);
    // The announced length stays allocated even if this fragment is refused; `take` subtracts all of it.
    this.#bytes += assembly.heldBytes - before;
    if (!isAdded) return 'malformed';
    assembly.flags |= flags;
    return 'added';
  }

  #mayAllocate({ announced, length, heldBytes }: Assembly): boolean {
    if (announced > length * announcedTimesMax || announced > this.#options.payloadMaxBytes) return false;
    return this.#bytes + announced - heldBytes <= this.#options.assemblyMaxBytes;
  }

  /** Removes the payload from the stream and returns it. */
  take(stream: AssemblyPlace): Assembly | undefined {
    const assembly = stream.assembly;
    if (assembly === undefined) return undefined;
    stream.assembly = undefined;
    this.#bytes -= assembly.heldBytes;
    return assembly;
  }
}

/** Most announced bytes that are allocated for each received byte. */
const announcedTimesMax = 256;
