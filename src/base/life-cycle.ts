/** A part of a node that runs. */
export interface Startable {
  /** Name of the part in errors: `part transport failed to start`. */
  readonly partName: string;
  /** Rejects if the part cannot run. It has then released everything that it took. */
  start(): Promise<void>;
  /** Releases everything. Idempotent and bounded in time. Later calls fail with `stopped` and this reason. */
  stop(reason?: string): Promise<void>;
}
