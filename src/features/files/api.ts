import type { Duration } from '../../config/units.ts';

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
  /** The expected SHA-256, in hexadecimal. Other content is refused. */
  readonly sha256?: string;
  /** The size, if it is known. A file that does not fit is then refused before its first byte is sent. */
  readonly size?: number;
  /**
   * Keeps an interrupted upload for an hour, and resumes an earlier one with this name and `sha256`, which is required.
   * The source must still begin with the first byte; bytes that the cluster already has are not sent again.
   */
  readonly resume?: boolean;
  /** Called with the number of bytes that the cluster has stored. */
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
  /** Fails with `conflict` if the file has a different SHA-256. Pass it with `offset` to resume a download. */
  readonly sha256?: string;
  /** Stops the download. */
  readonly signal?: AbortSignal;
}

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
