/** Information about a node's process and the machine on which it runs. */
export interface ProcessFacts {
  readonly hostName: string;
  /** IP addresses of the machine. */
  readonly addresses: readonly string[];
  /** Empty if the machine has no network card. */
  readonly mac: string;
  readonly pid: number;
  readonly platform: string;
  readonly nodeVersion: string;
  readonly startedAtMs: number;
}
