const lengthBytes = 3;

/**
 * Finds the boundaries of RSocket frames in a byte stream, from their 3-byte length prefixes and without parsing them.
 * `FrameIntake` uses it to pass a client's input on a few frames at a time. It MUST see every byte exactly once.
 */
export class FrameCutter {
  /** Bytes of the current length field received so far. `#length` is their value. */
  #lengthBytesRead = 0;
  #length = 0;
  #bodyLeft = 0;

  /**
   * Consumes bytes up to the end of `framesMax` frames, the end of the frame that reaches `enoughBytes`, or the end of
   * the input, whichever comes first. Returns the number of bytes, and of the frames that end in them.
   */
  cut(
    bytes: Uint8Array,
    framesMax: number,
    enoughBytes = Infinity,
  ): { readonly length: number; readonly frames: number } {
    let at = 0;
    let frames = 0;
    while (at < bytes.length && frames < framesMax) {
      if (this.#lengthBytesRead < lengthBytes) {
        this.#length = (this.#length << 8) | (bytes[at] ?? 0);
        this.#bodyLeft = this.#length;
        this.#lengthBytesRead += 1;
        at += 1;
      } else {
        const part = Math.min(this.#bodyLeft, bytes.length - at);
        this.#bodyLeft -= part;
        at += part;
      }
      if (this.#lengthBytesRead === lengthBytes && this.#bodyLeft === 0) {
        this.#lengthBytesRead = 0;
        this.#length = 0;
        frames += 1;
        if (at >= enoughBytes) break;
      }
    }
    return { length: at, frames };
  }
}
