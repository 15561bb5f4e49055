const lengthBytes = 3;

/** Finds the ends of frames in a byte stream, without reading the frames. It MUST see every byte once. */
export class FrameCutter {
  /** The bytes of the length field that have come, and their value. */
  #have = 0;
  #length = 0;
  #bodyLeft = 0;

  /**
   * Takes the bytes up to the end of the next `framesMax` frames, or of the frame that reaches `enoughBytes`, or all. Returns their number, and that of
   * the frames that end in them.
   */
  cut(
    bytes: Uint8Array,
    framesMax: number,
    enoughBytes = Infinity,
  ): { readonly length: number; readonly frames: number } {
    let at = 0;
    let frames = 0;
    while (at < bytes.length && frames < framesMax) {
      if (this.#have < lengthBytes) {
        this.#length = (this.#length << 8) | (bytes[at] ?? 0);
        this.#bodyLeft = this.#length;
        this.#have += 1;
        at += 1;
      } else {
        const part = Math.min(this.#bodyLeft, bytes.length - at);
        this.#bodyLeft -= part;
        at += part;
      }
      if (this.#have === lengthBytes && this.#bodyLeft === 0) {
        this.#have = 0;
        this.#length = 0;
        frames += 1;
        if (at >= enoughBytes) break;
      }
    }
    return { length: at, frames };
  }
}
