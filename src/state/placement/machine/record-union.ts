import type { RecordSide } from '../api.ts';
import { type History, noHistory } from './history.ts';
import { partialSince } from './partial-terms.ts';
import type { PackedRecord, RecordMemory } from './record-memory.ts';
import { SlotContents } from './slot-contents.ts';
import { compareTerms, compareVersions, type Term, type Version } from './term.ts';

/**
 * Resolves a record that several sides changed. Complete sides come before partial ones, and among equals the newest
 * comes first. Returning `undefined` deletes the record.
 */
export type MergeRecords = (key: string, sides: readonly RecordSide[]) => Uint8Array | undefined;

/**
 * On which side of a partition a node recently was. `majority` and `minority`: with more or with less than half of the
 * nodes of the role. `alone`: it began without records, and has served without knowing of any other node.
 */
export type Standing = (typeof standings)[number];

/** The standings, in the order of the numbers with which nodes publish them. */
export const standings = ['unknown', 'majority', 'minority', 'alone'] as const;

/**
 * True for a node that began alone, when it meets nodes that were a cluster. Its records never count as the earlier
 * records of that cluster.
 */
export function isLoneStarter(standing: Standing, all: readonly Standing[]): boolean {
  return standing === 'alone' && (all.includes('majority') || all.includes('minority'));
}

/**
 * Merges the records that several nodes have of a slot (a group of keys) after they were separated. A new owner calls
 * `add` for each *side*, with its records and its *history*, which says which changes it has seen. A record that only
 * one side changed needs no decision, and one that a side has seen but no longer has was deleted there. A side is
 * *partial* if its owner began without the records of the previous one.
 *
 * Conflicting versions are retained side by side, and merged only in `finish`. Suppose that A and B have different
 * versions of a record, and C has seen both and deleted it. Merging A and B early would create a version that C has
 * never seen, and the deleted record would come back.
 */
export class RecordUnion {
  #history: History = noHistory;
  #records = new Map<string, readonly PackedRecord[]>();
  readonly #sides: { readonly history: History; readonly standing: Standing }[] = [];

  add(records: ReadonlyMap<string, PackedRecord>, history: History, standing: Standing = 'unknown'): void {
    this.#sides.push({ history, standing });
    const joined = new Map<string, readonly PackedRecord[]>();
    for (const [key, versions] of this.#records) {
      const other = records.get(key);
      // A version survives if the new side has it too, or has never seen it. Otherwise that side has replaced or
      // deleted it.
      const surviving = versions.filter((record) => isSame(record, other) || !history.contains(record));
      if (surviving.length > 0) joined.set(key, surviving);
    }
    for (const [key, record] of records) {
      const versions = this.#records.get(key) ?? [];
      // Likewise, skip a version of the new side that the earlier sides have, or have seen and replaced.
      if (versions.some((one) => isSame(one, record)) || this.#history.contains(record)) continue;
      joined.set(key, [...(joined.get(key) ?? []), record]);
    }
    this.#records = joined;
    this.#history = this.#history.join(history);
  }

  /**
   * Resolves the conflicts, and returns the merged records as the beginning of the new owner's term (period of
   * ownership).
   */
  finish(term: Term, merge: MergeRecords, memory: RecordMemory): SlotContents {
    const records = new Map<string, PackedRecord>();
    const conflicts = new Map<string, readonly PackedRecord[]>();
    for (const [key, candidates] of this.#records) {
      const versions =
        candidates.length === 1
          ? candidates
          : candidates.filter((record) => !candidates.some((other) => supersedes(other, record)));
      if (versions.length === 1 && versions[0] !== undefined) records.set(key, versions[0]);
      else conflicts.set(key, versions);
    }
    // The merge counts as the first change of the term, so that no single side appears to have all of the result.
    const contents = new SlotContents(records, this.#history.with(term, this.#sides.length > 1 ? 1 : 0));
    for (const [key, versions] of conflicts) contents.change(key, merge(key, this.#toSides(versions)), memory);
    return contents;
  }

  /**
   * Orders conflicting versions for `merge`. Of two partial sides, the one that began later is missing more, and comes
   * later. Among equals, a minority comes after a majority, and then the newer version comes first.
   */
  #toSides(versions: readonly PackedRecord[]): readonly RecordSide[] {
    const allStandings = this.#sides.map(({ standing }) => standing);
    const ranked = versions.map((record) => {
      const { history, standing = 'unknown' } = this.#sides.find((side) => side.history.contains(record)) ?? {};
      // The counter of the term from which on this side ran without earlier records, or 0 if it is complete. A lone
      // starter ranks last.
      const missingSince = isLoneStarter(standing, allStandings)
        ? Number.MAX_SAFE_INTEGER
        : partialSince(history, record.term);
      return {
        record,
        since: missingSince,
        outvoted: Number(standing === 'minority' && allStandings.includes('majority')),
      };
    });
    ranked.sort(
      (left, right) =>
        left.since - right.since || left.outvoted - right.outvoted || compareVersions(right.record, left.record),
    );
    const leastMissing = ranked[0]?.since;
    return ranked.map(({ record, since: missingSince }) => ({
      value: record.value,
      writer: record.term.node,
      isPartial: missingSince !== leastMissing,
    }));
  }
}

/**
 * True if one version is a later change of the same term than another. `add` normally drops the earlier one, but cannot
 * if the later one came from a corrupt side, whose history is lost.
 */
function supersedes(later: Version, earlier: Version): boolean {
  return later.number > earlier.number && compareTerms(later.term, earlier.term) === 0;
}

function isSame(left: Version, right: Version | undefined): boolean {
  return right !== undefined && compareVersions(left, right) === 0;
}
