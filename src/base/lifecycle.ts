/** A part of a node that is started and stopped. */
export interface Startable {
  /** Name of the part in errors: `part transport failed to start`. */
  readonly partName: string;
  /** Rejects if the part cannot run, after releasing everything that it has acquired. */
  start(): Promise<void>;
  /** Releases everything. Idempotent and bounded in time. Later calls fail with `stopped` and this reason. */
  stop(reason?: string): Promise<void>;
}
