/**
 * The checks of the `rules` simulation scenario. A rule turns events into outputs, with separate state for each key,
 * such as a device. A run is one execution of the rule's action for an output, and may be repeated after a failure. An
 * outage is a period with an injected fault.
 */
import { readField } from '../../../../src/base/errors.ts';
import { type RulePlan, singleKey } from '../../../../src/features/rules/machine/rule-plan.ts';
import { KeyReplay } from './key-replay.ts';
import {
  type ActionRun,
  wasDelayed,
  mayHaveLostEvent,
  latestAcceptableMs,
  type RuleHistory,
  type ProcessedEvent,
  tieMs,
} from './rule-history.ts';

/**
 * For every key, compares the actions of a cluster with those of a single node that receives the same events and never
 * fails.
 */
export function findRuleErrors(plan: RulePlan, history: RuleHistory): string[] {
  const { sent, processed: taken, outages } = history;
  const runs = withoutRepetitions(history.runs);
  // Different outputs must have different ids, except after a partition. Each side then reports the same time window
  // under the same id, but with the events that it has received.
  const faults = outages.some(({ isolatedNode: apart }) => apart !== undefined) ? [] : findSharedIds(runs);
  const keys = new Set([...sent, ...runs].map(({ key }) => key));
  // A rule with a schedule (`nextAt`) runs under one fixed key, even without events.
  if (plan.nextAt !== undefined) keys.add(singleKey);
  for (const key of keys) {
    const keyHistory = {
      ...history,
      sent: sent.filter((event) => event.key === key),
      processed: taken.filter(({ event }) => event.key === key),
      runs: runs.filter((run) => run.key === key),
    };
    const error = findLateEvent(keyHistory) ?? new KeyReplay(plan, key, keyHistory).findError();
    if (error !== undefined) faults.push(`${key}: ${error}`);
  }
  return faults;
}

/** The state that the cluster reports for a rule after it has recovered. */
export interface RuleFinalState {
  /** The ids in the cluster's list of alarms. */
  readonly listedAlarmIds: readonly string[];
  /** The number of pending outputs and the last error of each running node. */
  readonly nodes: readonly { readonly pending: number | undefined; readonly error: string | undefined }[];
}

/**
 * Checks the final state: the alarm list matches the alarms that the actions announced, no output is pending, and no
 * action has failed.
 */
export function findFinalStateErrors(
  runs: readonly ActionRun[],
  { listedAlarmIds: listed, nodes }: RuleFinalState,
): string[] {
  const open = openAlarms(runs).join();
  const faults = nodes
    .filter(({ pending, error }) => pending !== 0 || error !== undefined)
    .map(({ pending, error }) => `${pending} outputs wait; ${error}`);
  if (listed.join() !== open) faults.push(`the list has the alarms ${listed.join()}, and the messages say ${open}`);
  return faults;
}

/** Returns the ids of the alarms that were raised and not cleared, according to the outputs. */
function openAlarms(runs: readonly ActionRun[]): string[] {
  const idsOf = (active: boolean): Set<string> =>
    new Set(
      runs
        .filter(({ output }) => readField(output, 'active') === active)
        .map(({ output }) => String(readField(output, 'id'))),
    );
  const cleared = idsOf(false);
  return [...idsOf(true)].filter((id) => !cleared.has(id)).toSorted();
}

function withoutRepetitions(runs: readonly ActionRun[]): ActionRun[] {
  const serialized = runs.map(({ id, output }) => JSON.stringify([id, output]));
  return runs.filter((_run, index) => serialized.indexOf(serialized[index] ?? '') === index);
}

function findSharedIds(runs: readonly ActionRun[]): string[] {
  return runs
    .filter(({ id }, index) => runs.findIndex((run) => run.id === id) < index)
    .map(({ id }) => `two outputs have the id ${id}`);
}

/** Checks that only an outage delays an event, and that events sent to the same node stay in order. */
function findLateEvent({ processed: taken, outages, startMs }: RuleHistory): string | undefined {
  const describe = ({ event }: ProcessedEvent): string => `the event of ${Math.round(event.sentMs - startMs)} ms`;
  const late = taken.find(({ event, processedMs: takenMs }) => takenMs > latestAcceptableMs(outages, event.sentMs));
  if (late !== undefined) return `${describe(late)} came too late`;
  // Timers and windows count from the time when an event arrives at the rule, and the comparison with the single node
  // uses the recorded arrival times. It would therefore accept a late arrival, so that is checked here.
  const arrivedLate = taken.find(
    (one) =>
      one.arrivedMs > one.event.sentMs + tieMs &&
      !wasDelayed(outages, one) &&
      !mayHaveLostEvent(outages, one.event.to, one.event.sentMs),
  );
  if (arrivedLate !== undefined) return `${describe(arrivedLate)} arrived too late`;
  const firstProcessings = taken.filter(({ event }, index) => taken.findIndex((one) => one.event === event) === index);
  const overtaken = firstProcessings.find(({ event }, index) =>
    firstProcessings.slice(0, index).some((one) => one.event.to === event.to && one.event.sentMs > event.sentMs),
  );
  return overtaken === undefined ? undefined : `${describe(overtaken)} came after a later one`;
}
