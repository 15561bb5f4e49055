import type { Given } from '../../config/field.ts';
import type { getOptions, putOptions, signOptions } from './method-options.ts';

export type { FilesOptions } from './options.ts';

/** The files of the whole cluster. */
export interface Files {
  /**
   * Stores a file. An existing file of the same name is replaced once all bytes have arrived. The source can be a
   * Node.js `Readable`.
   */
  put(name: string, source: Uint8Array | AsyncIterable<Uint8Array>, options?: PutFileOptions): Promise<FileInfo>;
  /** Reads the bytes of a file. `Readable.from` turns them into a Node.js stream. */
  get(name: string, options?: GetFileOptions): AsyncIterable<Uint8Array>;
  /** Returns the metadata of a file. Rejects with `not-found`. */
  info(name: string): Promise<FileInfo>;
  /** All files whose names begin with the prefix, sorted by name. */
  list(prefix?: string): Promise<readonly FileInfo[]>;
  /** Returns false if there was no such file. */
  remove(name: string): Promise<boolean>;
  /**
   * Creates a signed URL and its token (`ticket`), which give access to the current content of the file for a limited
   * time, without a login.
   */
  sign(name: string, options?: Given<typeof signOptions>): Promise<SignedFile>;
}

/** How a file is stored. */
export interface PutFileOptions extends Given<typeof putOptions> {}

/** Which bytes of a file are read. */
export interface GetFileOptions extends Given<typeof getOptions> {}

/** A complete file. */
export interface FileInfo {
  readonly name: string;
  readonly size: number;
  /** The SHA-256, in hexadecimal. */
  readonly sha256: string;
  /** Time at which the file was stored, in milliseconds since the Unix epoch. */
  readonly storedMs: number;
}

/** A file with the signed URL through which a device can download it. */
export interface SignedFile extends FileInfo {
  /** The signed token of the URL, for a download in parts by MQTT or CoAP. */
  readonly ticket: string;
  /** The URL for a download by HTTP. It is missing if no node has an address for downloads. */
  readonly url?: string;
  /** Time at which the URL and its `ticket` expire, in milliseconds since the Unix epoch. */
  readonly expiresMs: number;
}
