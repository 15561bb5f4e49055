/** The update that a device is instructed to install. */
export interface FirmwareOrder {
  /** Identifies the order. It stays the same when the order is resent. */
  readonly id: string;
  /** The name of the file. */
  readonly title: string;
  readonly version: string;
  readonly size: number;
  /** The SHA-256 of the file, in hexadecimal. */
  readonly sha256: string;
  /** The URL for a download by HTTP, if the cluster serves files that way. */
  readonly url?: string;
  /** The signed part of the URL, for the request `file`. */
  readonly ticket: string;
}
