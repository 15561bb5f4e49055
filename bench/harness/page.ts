/**
 * The results that bench/README.md is generated from. They are under version control, so the page can be generated on a
 * fresh clone. A newer run replaces a case only if it is as complete as the old one.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { allFleets, highestCase, idleCase } from '../goals.ts';
import { budgetSpent, isLine, type Line, type Machine, wholeBench } from './lines.ts';
import { rootDir } from './paths.ts';
import { roundsMin } from './schedule.ts';
import { comparisons } from './speed-table.ts';

/** Where the lines are, by their path from the folder `bench`. */
export const pageFile = 'page.jsonl';

/** The lines of the page; none when there is no page yet. */
export function readPage(): Line[] {
  const path = join(rootDir, 'bench', pageFile);
  return existsSync(path) ? parsePage(readFileSync(path, 'utf8')) : [];
}

/** JSON lines, with the machine of a run once before all that was measured in it. */
export function pageText(lines: readonly Line[]): string {
  const rows: string[] = [];
  let last = '';
  for (const { commit, node, cpu, cores, platform, at, method, ...rest } of lines) {
    const machine = JSON.stringify({
      commit,
      node,
      cpu,
      cores,
      platform,
      at,
      ...(method === undefined ? {} : { method }),
    } satisfies Machine);
    if (machine !== last) rows.push(machine);
    last = machine;
    rows.push(JSON.stringify(rest));
  }
  return rows.map((row) => `${row}\n`).join('');
}

/** Reads what `pageText` wrote. */
export function parsePage(text: string): Line[] {
  let machine = {};
  return text.split('\n').flatMap((row) => {
    if (row === '') return [];
    const value = JSON.parse(row) as object;
    if ('kind' in value) return [{ ...value, ...machine }].filter(isLine);
    machine = value;
    return [];
  });
}

/** The page after newer runs. */
export interface NextPage {
  readonly lines: readonly Line[];
  /** The newest runs that were not put on the page, each with the reason. */
  readonly refused: readonly string[];
}

/**
 * Puts newer runs on the page, case by case. All lines of a case come from one run, so their ratios are valid. A run
 * replaces nothing if it has too few rounds, or if it skipped an available contender that the page has.
 */
export function nextPage(page: readonly Line[], kept: readonly Line[]): NextPage {
  const cases = groupLines(page, caseOf);
  const refused = new Map<string, string>();
  const runs = [...groupLines(kept, (line) => `${line.at}\n${caseOf(line)}`).values()];
  for (const run of runs.toSorted((left, right) => startOf(left).localeCompare(startOf(right)))) {
    const [first] = run;
    if (first === undefined) continue;
    const key = caseOf(first);
    const known = cases.get(key) ?? [];
    if (first.at <= startOf(known)) continue;
    const fault = isFull(run, known) ? absentFrom(run, known) : `fewer than ${roundsMin.toString()} rounds of scalebus`;
    if (fault === '') cases.set(key, run);
    if (fault === '') refused.delete(key);
    else refused.set(key, `${first.bench}, ${first.case}, ${first.at}: ${fault}`);
  }
  return { lines: [...cases.values()].flat(), refused: [...refused.values()] };
}

/**
 * Replaces all cases of a bench with one complete run. Cases that no longer exist are removed. A case in which scalebus
 * did not take part keeps its old result, but a failure replaces it.
 */
export function renewPage(page: readonly Line[], bench: string, run: readonly Line[]): Line[] {
  const known = groupLines(page, caseOf);
  const renewed = [...groupLines(run, caseOf)].map(
    ([key, lines]) => (hasOurs(lines) ? lines : known.get(key)) ?? lines,
  );
  return [...page.filter((line) => line.bench !== bench), ...renewed.flat()];
}

/** Replaces the cases that the run has, each as a whole, and keeps the others. */
export function replaceCases(page: readonly Line[], run: readonly Line[]): Line[] {
  const renewed = [...groupLines(run, caseOf)].filter(([, lines]) => hasOurs(lines));
  const kept = page.filter((line) => line.case !== wholeBench || line.bench !== run[0]?.bench);
  return [...new Map([...groupLines(kept, caseOf), ...renewed]).values()].flat();
}

function hasOurs(run: readonly Line[]): boolean {
  return run.some((line) => (line.kind === 'figure' || line.kind === 'failed') && line.peer.startsWith('scalebus'));
}

/** A failure needs no rounds, and some cases have only one. */
function isFull(run: readonly Line[], known: readonly Line[]): boolean {
  const listRounds = (lines: readonly Line[]): number[] =>
    lines.flatMap((line) => (line.kind === 'figure' && line.peer.startsWith('scalebus') ? [line.rounds] : []));
  const needed = run.some(hasOneRound) ? 1 : roundsMin;
  return hasOurs(run) && Math.min(...listRounds(run)) >= Math.min(needed, ...listRounds(known));
}

/** These cases have one round, whatever `--rounds` says. The history is written only once, too. */
function hasOneRound(line: Line): boolean {
  const names = [highestCase, idleCase, ...allFleets.map(({ title }) => title)];
  if (line.bench === 'storms') return true;
  return names.includes(line.case) || (line.kind === 'figure' && line.figures?.['bytes for a reading'] !== undefined);
}

/** Names the contenders of the page that a run skipped. A missing server or a failure does not count as skipped. */
function absentFrom(run: readonly Line[], known: readonly Line[]): string {
  // A headline run has a fixed choice of contenders: those that come close, and those that the README names.
  if (run.some((line) => line.kind === 'figure' && line.ratios !== undefined)) return '';
  const tried = new Set(
    run.flatMap((line) =>
      line.kind === 'goal' || (line.kind === 'skipped' && line.why === budgetSpent) ? [] : [line.peer],
    ),
  );
  // The fleets of a headline run take no turns, so they are recognized by the peer that the README needs.
  const { rival = '' } = comparisons.find((one) => run.some((line) => caseOf(line) === caseOf(one))) ?? {};
  if (run.some((line) => line.kind === 'figure' && line.peer === rival && hasOneRound(line))) return '';
  const gone = known.flatMap((line) =>
    (line.kind === 'figure' || line.kind === 'failed') && !tried.has(line.peer) ? [line.peer] : [],
  );
  return gone.length === 0 ? '' : `without ${gone.join(', ')}`;
}

function caseOf(line: Pick<Line, 'bench' | 'case'>): string {
  return `${line.bench}\n${line.case}`;
}

function startOf(run: readonly Line[]): string {
  return run[0]?.at ?? '';
}

/** Groups lines by a key, in the order of their first appearance. */
export function groupLines<One extends Line>(lines: readonly One[], keyOf: (line: One) => string): Map<string, One[]> {
  const groups = new Map<string, One[]>();
  for (const line of lines) {
    const group = groups.get(keyOf(line));
    if (group === undefined) groups.set(keyOf(line), [line]);
    else group.push(line);
  }
  return groups;
}
