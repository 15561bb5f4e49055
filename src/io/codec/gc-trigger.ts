/**
 * Makes V8 collect young objects before received byte arrays take too much memory.
 *
 * Their bytes lie outside the heap, so they hardly fill the young space. V8 waits until they take 32 MiB, and by then it
 * counts them as a reason to mark the whole heap, each time. Garbage in the young space brings the cheap collection first.
 */
class GcTrigger {
  #bytes = 0;
  /** A field, so that the compiler cannot leave the allocation out. */
  filler: unknown[] | undefined;

  /** Counts new memory outside the heap. Short arrays come with enough objects of their own. */
  count(byteCount: number): void {
    if (byteCount <= shortBytesMax) return;
    this.#bytes += byteCount;
    if (this.#bytes < bytesPerFiller) return;
    this.#bytes = 0;
    // oxlint-disable-next-line unicorn/no-new-array -- only the size matters, and `Array.from` would take far longer
    this.filler = new Array<unknown>(fillerItems);
  }
}

/** A process has one heap. */
export const gcTrigger: Pick<GcTrigger, 'count'> = new GcTrigger();

const shortBytesMax = 1024;
/** A young space of 16 MiB is then full after 12 MiB. With 20 MiB the full collections come back. */
const bytesPerFiller = 196_608;
/** Just over half a page of the young space, which has 256 KiB. So each filler uses up a page, and only half of it is written. */
const fillerItems = 16_300;
