/** Lossless compression. Both sides of a connection must support the method. */
export interface Compressor {
  /** The name of the method, such as `deflate`. Peers compare it. */
  readonly name: string;
  pack(bytes: Uint8Array): Promise<Uint8Array>;
  /** Decompresses. Rejects with `protocol` for invalid input, or if the result exceeds `bytesMax`. */
  unpack(packed: Uint8Array, bytesMax: number): Promise<Uint8Array>;
}
