import { readField } from '../../../core/errors.js';

/** One run of an action. */
export interface ActionRun {
  readonly id: string;
  readonly key: string;
  readonly output: unknown;
  /** By the clock of the simulator. */
  readonly atMs: number;
}

/** What the guide promises for a run. */
export interface RulePromise {
  /** Keys that have lost no event. */
  readonly keys: readonly string[];
  /** The other half of a partition has outputs of its own. */
  readonly allowsMore: boolean;
  /** Outputs that are due in such a time may wait until its end. */
  readonly outages: readonly { readonly fromMs: number; readonly untilMs: number }[];
}

/** The accuracy of timers, their rest after a move, and the confirmation. */
const slackMs = 300;

/** Compares the actions of a cluster with those of one perfect node. */
export function findRuleFaults(
  reference: readonly ActionRun[],
  runs: readonly ActionRun[],
  promise: RulePromise,
): string[] {
  const faults: string[] = [];
  const firsts = new Map<string, ActionRun>();
  for (const run of runs) {
    const first = firsts.get(run.id) ?? run;
    firsts.set(run.id, first);
    if (!promise.allowsMore && JSON.stringify(first.output) !== JSON.stringify(run.output)) {
      faults.push(`two outputs have the id ${run.id}`);
    }
  }
  for (const key of promise.keys) {
    const left = (promise.allowsMore ? runs : [...firsts.values()]).filter((run) => run.key === key);
    const missing = reference.find((wanted) => wanted.key === key && !takeMatch(left, wanted, promise));
    if (missing !== undefined) faults.push(`${key}: expected ${describe(missing)}, got ${describe(left[0])}`);
    else if (!promise.allowsMore && left.length > 0) faults.push(`${key}: ${describe(left[0])} is too much`);
  }
  return faults;
}

/** The ids of alarms that were raised and not cleared, as a receiver of all messages knows them. */
export function openAlarms(runs: readonly ActionRun[]): string[] {
  const idsOf = (active: boolean): Set<string> =>
    new Set(
      runs
        .filter(({ output }) => readField(output, 'active') === active)
        .map(({ output }) => String(readField(output, 'id'))),
    );
  const cleared = idsOf(false);
  return [...idsOf(true)].filter((id) => !cleared.has(id)).toSorted();
}

function takeMatch(runs: ActionRun[], wanted: ActionRun, { allowsMore, outages }: RulePromise): boolean {
  const ends = outages.filter(({ fromMs }) => wanted.atMs >= fromMs - slackMs).map(({ untilMs }) => untilMs);
  const latestMs = Math.max(wanted.atMs, ...ends) + slackMs;
  const index = runs.findIndex(
    (run) => meaningOf(run) === meaningOf(wanted) && run.atMs > wanted.atMs - 100 && run.atMs <= latestMs,
  );
  if (index < 0 || (index > 0 && !allowsMore)) return false;
  runs.splice(index, 1);
  return true;
}

/** Without what depends on the clock of the owner. */
function meaningOf({ output }: ActionRun): string {
  return JSON.stringify(output, (name, value: unknown) =>
    ['id', 'atMs', 'raisedMs'].includes(name) ? undefined : value,
  );
}

function describe(run: ActionRun | undefined): string {
  return run === undefined ? 'nothing' : `${meaningOf(run)} at ${Math.round(run.atMs)} ms`;
}
