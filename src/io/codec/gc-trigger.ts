/**
 * Makes V8 run a young-generation collection before received byte arrays take too much memory.
 *
 * Their bytes are outside the heap, so they barely fill the young space. V8 waits until they take 32 MiB, and then runs
 * a full collection each time. Allocating filler garbage in the young space triggers the cheap collection first. On
 * Node.js 26, that halves the CPU time of copying arrays of 64 KiB beside a live heap of half a million objects.
 */
class GcTrigger {
  #bytes = 0;
  /** The latest filler. It is stored in a field so that the compiler cannot optimize the allocation away. */
  filler: unknown[] | undefined;

  /**
   * Counts newly allocated off-heap bytes. Short arrays are ignored, because they come with enough heap objects of
   * their own.
   */
  count(byteCount: number): void {
    if (byteCount <= shortBytesMax) return;
    this.#bytes += byteCount;
    if (this.#bytes < bytesPerFiller) return;
    this.#bytes = 0;
    // oxlint-disable-next-line unicorn/no-new-array -- only the size matters, and `Array.from` would take far longer
    this.filler = new Array<unknown>(fillerItems);
  }
}

/** The single instance, because a process has one heap. */
export const gcTrigger: Pick<GcTrigger, 'count'> = new GcTrigger();

const shortBytesMax = 1024;
/**
 * Off-heap bytes after which one filler is allocated. At this rate, fillers fill a young space of 16 MiB, and so
 * trigger its collection, after every 12 MiB of byte arrays. That is early enough: with 20 MiB between these
 * collections, V8 still runs the full ones.
 */
const bytesPerFiller = 196_608;
/**
 * Length of a filler: just over half of a 256 KiB page of the young space. Each filler thus uses up a page, while only
 * half of it is written.
 */
const fillerItems = 16_300;
