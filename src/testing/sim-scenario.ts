/** The result of one seed. */
export interface SimOutcome {
  readonly ok: boolean;
  /** What went wrong, one sentence each. Empty if `ok`. */
  readonly faults: readonly string[];
  /** A hash over all events. Two runs of the same seed have the same; otherwise something is not deterministic. */
  readonly fingerprint: number;
  /** How often each thing happened. Zeros show what the run did not test. */
  readonly counts: Readonly<Record<string, number>>;
}

/** Nodes or machines on a simulated clock, with faults chosen by a seed, and a checker that watches them. */
export interface SimScenario {
  readonly name: string;
  readonly summary: string;
  /** One of its seeds costs as much as this many usual ones. A run of all scenarios gives it that many times fewer. @defaultValue 1 */
  readonly weight?: number;
  /** Runs one seed. The same seed MUST give the same result. */
  run(seed: number): Promise<SimOutcome>;
}

/** The result of a run that has ended. */
export function toOutcome(
  { fingerprint }: Pick<SimOutcome, 'fingerprint'>,
  faults: readonly string[],
  counts: SimOutcome['counts'],
): SimOutcome {
  return { ok: faults.length === 0, faults, fingerprint, counts };
}

/** Adds to a count, which may be new. */
export function addCount(counts: Record<string, number>, name: string, by = 1): void {
  counts[name] = (counts[name] ?? 0) + by;
}
