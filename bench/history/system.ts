/** What the bench asks of each system. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { pause } from '../harness/clock.ts';
import type { DataSet } from './readings.ts';

/** The id of a device, a time, and numbers. */
export type Row = readonly [id: string, timeMs: number, ...values: number[]];

/** Devices and whole days of UTC. */
export interface Question {
  readonly ids: readonly string[];
  readonly fromMs: number;
  readonly toMs: number;
}

/** What a system can be asked. Rows are sorted by device and then by time. */
export interface Answers {
  /** All reports. */
  points(question: Question): Promise<readonly Row[]>;
  /** The highest temperature of each day. */
  maxima(question: Question): Promise<readonly Row[]>;
  /** For each day the count and the sum of each property. */
  totals(question: Question): Promise<readonly Row[]>;
}

/** A system that runs in processes of its own. */
export interface System extends Answers {
  /** Stores all reports, and resolves when they are compacted. */
  load(data: DataSet): Promise<void>;
  /** The processor time of its processes until now. */
  cpuUs(): number;
  diskBytes(): Promise<number> | number;
  stop(): Promise<void>;
}

/** The length of all files in a folder and below it. */
export function sumFileBytes(folder: string): number {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' }).reduce((sum, path) => {
    const stats = statSync(join(folder, path), { throwIfNoEntry: false });
    return stats?.isFile() === true ? sum + stats.size : sum;
  }, 0);
}

/** Says whether the files of a folder keep their size for this time. */
export async function isAtRest(folder: string, ms: number): Promise<boolean> {
  const before = sumFileBytes(folder);
  await pause(ms);
  return sumFileBytes(folder) === before;
}

/** Throws unless both have the same rows. Sums may differ by their rounding. */
export function compareRows(what: string, actual: readonly Row[], expected: readonly Row[]): void {
  if (actual.length !== expected.length) throw new Error(`${what}: ${actual.length} rows, not ${expected.length}`);
  for (const [at, row] of expected.entries()) {
    const [id, timeMs, ...values] = row;
    const [otherId, otherMs, ...others] = actual[at] ?? [];
    const isNear = values.every((value, place) => Math.abs(value - (others[place] ?? NaN)) < 1e-6);
    if (id !== otherId || timeMs !== otherMs || !isNear) {
      throw new Error(`${what}: row ${at} is ${JSON.stringify(actual[at])}, not ${JSON.stringify(row)}`);
    }
  }
}
