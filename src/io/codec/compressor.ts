/** Makes bytes shorter, without loss. Both sides of a connection must know the method. */
export interface Compressor {
  /** The name of the method, such as `deflate`. Peers compare it. */
  readonly name: string;
  pack(bytes: Uint8Array): Promise<Uint8Array>;
  /** Restores the bytes. Rejects with `protocol` for bytes that are not packed, and for more than `bytesMax`. */
  unpack(packed: Uint8Array, bytesMax: number): Promise<Uint8Array>;
}
