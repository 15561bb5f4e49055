import type { Duration } from '../../config/units.js';

export type { FilesOptions } from './options.js';

/** The files of the whole cluster. */
export interface Files {
  /** Stores a file, and replaces one of the same name when all bytes are there. A Node.js `Readable` is such a source. */
  put(name: string, source: Uint8Array | AsyncIterable<Uint8Array>, options?: PutFileOptions): Promise<FileInfo>;
  /** The bytes of a file. `Readable.from` makes a Node.js stream of them. */
  get(name: string, options?: GetFileOptions): AsyncIterable<Uint8Array>;
  /** Rejects with `not-found`. */
  info(name: string): Promise<FileInfo>;
  /** All files whose names begin with the prefix, sorted by name. */
  list(prefix?: string): Promise<readonly FileInfo[]>;
  /** Returns false if there was no such file. */
  remove(name: string): Promise<boolean>;
  /** Makes a signed URL and its `ticket`, which open the present content of the file for a limited time, without a login. */
  sign(
    name: string,
    options?: {
      /** How long the signed URL and its `ticket` are valid. */
      readonly expiresIn?: Duration;
    },
  ): Promise<SignedFile>;
}

/** How a file is stored. */
export interface PutFileOptions {
  /** In hexadecimal. Other content is refused. */
  readonly sha256?: string;
  /** The size, if it is known. A file that has no space is then refused before its first byte is sent. */
  readonly size?: number;
  /**
   * Keeps an interrupted upload for an hour, and resumes an earlier one of this name and `sha256`, which must be given. The source still
   * begins with the first byte; what the cluster has is not sent again.
   */
  readonly resume?: boolean;
  /** Gets the number of bytes that the cluster has. */
  readonly onProgress?: (bytes: number) => void;
  /** Stops the upload. */
  readonly signal?: AbortSignal;
}

/** Which bytes of a file are read. */
export interface GetFileOptions {
  /** The position of the first byte to read. @defaultValue 0 */
  readonly offset?: number;
  /** The number of bytes to read. @defaultValue all up to the end */
  readonly length?: number;
  /** Fails with `conflict` if the file has another content. Pass it with `offset` to resume a download. */
  readonly sha256?: string;
  /** Stops the download. */
  readonly signal?: AbortSignal;
}

/** A complete file. */
export interface FileInfo {
  readonly name: string;
  readonly size: number;
  /** In hexadecimal. */
  readonly sha256: string;
  readonly storedMs: number;
}

/** What a device needs to fetch a file. */
export interface SignedFile extends FileInfo {
  /** The signed token of the URL, for a download in parts by MQTT or CoAP. */
  readonly ticket: string;
  /** For a download by HTTP. It is missing if the cluster has no address for that. */
  readonly url?: string;
  readonly expiresMs: number;
}
