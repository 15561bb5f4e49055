/** Counts the losses of a failure for each receiver. A report about one receiver does not cover losses of another. */
import type { LoadResult, Witness } from '../child/cluster.ts';

/** What was seen of one failure. `node-0` loads, `node-1` survives, `node-2` is the victim. */
export interface FailureSeen {
  readonly result: LoadResult;
  readonly kept: Witness;
  /** The victim, when it was only stopped. */
  readonly alive: Witness | undefined;
  /** Numbers of the load's events that came, by receiver: the survivor, the victim. */
  readonly came: readonly ReadonlySet<number>[];
  /** Wall time of the signal. */
  readonly at: number;
  /** Length of the load. */
  readonly seconds: number;
  /** Events published before the signal. */
  readonly publishedBefore: number;
}

/**
 * An accepted event that did not arrive is lost. The loss is reported if the publisher got a report about this
 * receiver, or the receiver about this publisher. A report without a number covers only this pair. Both ends report the
 * same events, so only the larger report counts.
 */
export function failureFigures(seen: FailureSeen): Record<string, number> {
  const { result, kept, alive, came, at, seconds } = seen;
  const missing = missingOf(seen);
  const ways = [wayOf('node-1', missing.survivor, result, kept), wayOf('node-2', missing.victim, result, alive)];
  const lost = ways.reduce((sum, way) => sum + way.lost, 0);
  const told = ways.reduce((sum, way) => sum + way.told, 0);
  const disturbances = [...result.disturbed, ...kept.stalls].filter((time) => time >= at);
  return {
    lost,
    told,
    untold: lost - told,
    'lost at survivor': Math.max(0, result.published - (came[0]?.size ?? 0)),
    'failed calls': result.callsFailed,
    'hung calls': result.callsHung,
    'calls/s': result.callsDone / seconds,
    ...besideOf(kept, at),
    'disturbed ms': disturbances.length === 0 ? 0 : Math.max(...disturbances) - at,
  };
}

/** Throws for a loss without a report, and for a call that never ends. */
export function assertAccounted({ untold = 0, 'hung calls': hung = 0 }: Readonly<Record<string, number>>): void {
  if (untold > 0) throw new Error(`${untold.toString()} events were lost and nobody was told`);
  if (hung > 0) throw new Error(`${hung.toString()} calls ended neither by an answer nor by an error`);
}

/** How late events for the survivor are before the signal and after it. */
function besideOf({ delays }: Witness, at: number): Record<string, number> {
  const before = p99Of(delays.filter(([cameAt]) => cameAt < at));
  const beside = p99Of(delays.filter(([cameAt]) => cameAt >= at));
  if (before === undefined || beside === undefined) return {};
  return { 'p99 before ms': before, 'p99 beside ms': beside, 'p99 beside / before': beside / before };
}

function p99Of(delays: Witness['delays']): number | undefined {
  const sorted = delays.map(([, delayMs]) => delayMs).toSorted((left, right) => left - right);
  return sorted[Math.ceil(sorted.length * 0.99) - 1];
}

/**
 * Counts accepted events that did not arrive. The survivor is always linked, so an event that was accepted for one node
 * was for the survivor. If a system gives no number of receivers, only events before the signal count.
 */
function missingOf({ result, came, publishedBefore }: FailureSeen): Missing {
  const { published, acceptedBy } = result;
  const [survived = nothing, suffered = nothing] = came;
  if (acceptedBy === undefined) {
    const early = [...suffered].filter((number) => number < publishedBefore).length;
    return { survivor: published - survived.size, victim: publishedBefore - early };
  }
  const [, one = 0, two = 0] = acceptedBy;
  return { survivor: one + two - survived.size, victim: two - suffered.size };
}

const nothing: ReadonlySet<number> = new Set();

interface Missing {
  readonly survivor: number;
  readonly victim: number;
}

function wayOf(
  receiver: string,
  missing: number,
  { told: byLoader }: LoadResult,
  witness: Witness | undefined,
): { readonly lost: number; readonly told: number } {
  const lost = Math.max(0, missing);
  const toldBy = (reports: LoadResult['told'], end: 'publisher' | 'subscriber', other: string): number =>
    reports
      .filter(({ side, about }) => side === end && about === other)
      .reduce((sum, { count = lost }) => sum + count, 0);
  const told = Math.max(toldBy(byLoader, 'publisher', receiver), toldBy(witness?.told ?? [], 'subscriber', 'node-0'));
  return { lost, told: Math.min(told, lost) };
}
