/** The update that a device is told to install. */
export interface FirmwareOrder {
  /** The same whenever this order is repeated. */
  readonly id: string;
  /** The name of the file. */
  readonly title: string;
  readonly version: string;
  readonly size: number;
  /** In hexadecimal. */
  readonly sha256: string;
  /** For a download by HTTP, if the cluster serves files that way. */
  readonly url?: string;
  /** For the question `file`. */
  readonly ticket: string;
}
