import type { Offsets } from '../../../base/time/zone-offsets.ts';
import { invalid } from './file-columns.ts';

/**
 * The possible UTC offsets of each abbreviation, in hours. The runtime knows each abbreviation only in some locales.
 */
const offsetHours: ReadonlyMap<string, readonly number[]> = new Map(
  Object.entries({
    WET: [0],
    WEST: [1],
    BST: [1],
    CET: [1],
    CEST: [2],
    MEZ: [1],
    MESZ: [2],
    EET: [2],
    EEST: [3],
    MSK: [3],
    SAST: [2],
    IST: [1, 2, 5.5],
    HKT: [8],
    SGT: [8],
    JST: [9],
    KST: [9],
    AWST: [8],
    ACST: [9.5],
    ACDT: [10.5],
    AEST: [10],
    AEDT: [11],
    NZST: [12],
    NZDT: [13],
    AST: [-4, 3],
    ADT: [-3],
    EST: [-5],
    EDT: [-4],
    CST: [-6, 8],
    CDT: [-5],
    MST: [-7],
    MDT: [-6],
    PST: [-8, 8],
    PDT: [-7],
    AKST: [-9],
    AKDT: [-8],
    HST: [-10],
  }),
);

/**
 * Converts an imported wall-clock time with an abbreviation such as `CET` to UTC. `clockMs` is that time read as if it
 * were UTC, and `offsetAt` gives the offsets of the import's time zone, if it has one. That zone must confirm the
 * offset, because `CST` has several meanings, and some programs write `EST` in summer too. Throws `invalid-value`.
 */
export function toAbbreviatedTime(clockMs: number, abbreviation: string, offsetAt: Offsets | undefined): number {
  const hours = offsetHours.get(abbreviation.toUpperCase());
  if (hours === undefined) throw invalid(`the time zone ${abbreviation} is unknown: remove it, and give --zone`);
  const offsetMs = hours.map((one) => one * 3_600_000).find((ms) => offsetAt?.(clockMs - ms) === ms);
  if (offsetMs !== undefined) return clockMs - offsetMs;
  throw invalid(
    `give a --zone that has ${abbreviation} on this date: for example, America/New_York has EST in winter, and Etc/GMT+5 all year`,
  );
}
