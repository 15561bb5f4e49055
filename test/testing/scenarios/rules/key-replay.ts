import { readField } from '../../../../src/base/errors.ts';
import { KeyState } from '../../../../src/features/rules/machine/key-state.ts';
import { mergeAlarms, needsHistory } from '../../../../src/features/rules/machine/merge-state.ts';
import { RuleMachine } from '../../../../src/features/rules/machine/rule-machine.ts';
import type { RulePlan } from '../../../../src/features/rules/machine/rule-plan.ts';
import {
  type ActionRun,
  replicationMaxMs,
  wasDelayed,
  mayHaveLostEvent,
  latestAcceptableMs,
  type Outage,
  type RuleHistory,
  slackMs,
  type ProcessedEvent,
  tieMs,
} from './rule-history.ts';

/** The state of the key on one side of a partition, or in the whole cluster if there is none. */
interface SideState {
  readonly state: KeyState;
  /**
   * Index in the history's `runs` of the last action run matched on this side, or -1. Outputs start in order, so the
   * next one must come after it.
   */
  readonly lastRun: number;
  /** The events that this side has processed, as indexes in `sent`. */
  readonly counted: readonly number[];
  /** True if this side started without the key's earlier state. */
  readonly isPartial?: boolean;
}

/** A node of the search: one possible explanation of a prefix of the history. */
interface SearchNode {
  /** Index of the next event to replay, in the history's list of processed events. */
  readonly next: number;
  /** The side of the majority, or the whole cluster while there is no partition. */
  readonly main: SideState;
  /** The isolated side, which exists only during a partition. */
  readonly apart: SideState | undefined;
  /** Set once the sides have merged: the earliest time for the merge's outputs, which is the start of the partition. */
  readonly mergedMs: number | undefined;
  /** Indexes in `runs` of the runs matched so far. */
  readonly explained: readonly number[];
}

type Side = 'main' | 'apart';

/**
 * Checks that a rule has behaved correctly for one key in a simulation with faults. A rule keeps separate state, such
 * as windows and alarms, for each key (a device, for example), on the node that owns the key. The history lists the
 * events that were sent, those that an owner has processed, and the runs of the rule's action, each with the output
 * that the rule produced.
 *
 * The reference model is a `RuleMachine` on a single node that never fails. A depth-first search feeds the key's events
 * and timers to the model, and looks for an execution whose outputs are exactly those of the cluster. The search may
 * deviate from a fault-free execution only as the rules guide allows:
 * - A dead node loses its last events (`#skipLostEvent`).
 * - An event that was delayed is processed after a timer (`#fireTimer`).
 * - In a partition, the majority and the isolated node each continue with their own state (`#startPartition`). When it
 *   heals, one of the two states wins (`#endPartition`). If the isolated node had to start from an empty state, the
 *   majority normally wins. Otherwise the state with the newest event does.
 *
 * Each step returns the possible successors of an immutable `SearchNode`. An empty list is a dead end.
 */
export class KeyReplay {
  readonly #key: string;
  readonly #history: RuleHistory;
  readonly #machine: RuleMachine;
  readonly #partition: Outage | undefined;
  /** Outputs of the model's last step, until `#match` consumes them. */
  readonly #outputs: unknown[] = [];
  /** The reason why the search path that got furthest failed. */
  #bestFailure = { progress: -1, text: 'the halves of the partition do not become one again' };

  /** `history` must contain only this key, and no repeated action runs. */
  constructor(plan: RulePlan, key: string, history: RuleHistory) {
    this.#key = key;
    this.#history = history;
    this.#partition = history.outages.find(({ isolatedNode: apart }) => apart !== undefined);
    this.#machine = new RuleMachine(plan, {
      join: () => undefined,
      count: () => undefined,
      onClockReset: () => undefined,
      output: (_key, { output }) => void this.#outputs.push(output),
      failed: (error) => {
        throw error;
      },
    });
  }

  /** Returns `undefined` if some execution explains the history, and otherwise the reason why none does. */
  findError(): string | undefined {
    const state = new KeyState(this.#key);
    // A rule with a schedule (`nextAt`) has a timer from the start, without any event.
    if (this.#machine.plan.nextAt !== undefined) this.#machine.watch(state, this.#history.startMs);
    const main = { state, lastRun: -1, counted: [] };
    const stack: SearchNode[] = [{ next: 0, main, apart: undefined, mergedMs: undefined, explained: [] }];
    const seen = new Set<string>();
    for (let replay = stack.pop(); replay !== undefined; replay = stack.pop()) {
      const text = JSON.stringify(replay);
      if (seen.has(text)) continue;
      seen.add(text);
      if (this.#explainsHistory(replay)) return undefined;
      stack.push(...this.#startPartition(replay), ...this.#endPartition(replay), ...this.#skipLostEvent(replay));
      for (const side of ['apart', 'main'] as const) {
        stack.push(...this.#fireTimer(replay, side), ...this.#feedEvent(replay, side));
      }
    }
    return this.#bestFailure.text;
  }

  /**
   * True if all events are consumed, the partition is over, no timer is overdue, each sent event was processed or
   * excusably lost, and each action run is matched.
   */
  #explainsHistory(replay: SearchNode): boolean {
    const { sent, processed: taken, runs, outages, endMs } = this.#history;
    if (replay.next < taken.length || replay.apart !== undefined) return false;
    if (this.#machine.dueMs(replay.main.state) <= endMs - slackMs) return false;
    const lost = sent.find(
      ({ to, sentMs }, index) => !replay.main.counted.includes(index) && !mayHaveLostEvent(outages, to, sentMs),
    );
    const unmatchedRun = runs.find((_run, index) => !replay.explained.includes(index));
    if (lost !== undefined) this.#recordDeadEnd(replay, `the event ${this.#describe(lost.value, lost.sentMs)} is lost`);
    else if (unmatchedRun !== undefined) {
      this.#recordDeadEnd(replay, `${this.#describe(unmatchedRun.output, unmatchedRun.atMs)} is too much`);
    }
    return lost === undefined && unmatchedRun === undefined;
  }

  /** Skips the next event, if its owner died before replicating it. */
  #skipLostEvent(replay: SearchNode): SearchNode[] {
    const taken = this.#history.processed[replay.next];
    const isLost = this.#history.outages.some(
      ({ dead, fromMs }) =>
        taken !== undefined &&
        dead.includes(taken.owner) &&
        taken.processedMs <= fromMs &&
        taken.processedMs >= fromMs - replicationMaxMs,
    );
    return isLost ? [{ ...replay, next: replay.next + 1 }] : [];
  }

  /** Feeds the next event to one side, if it may be processed there now. */
  #feedEvent(replay: SearchNode, side: Side): SearchNode[] {
    const taken = this.#history.processed[replay.next];
    const sideState = replay[side];
    if (taken === undefined || sideState === undefined || this.#isMergeDue(replay, taken.processedMs)) return [];
    if (side === 'apart' && taken.owner !== this.#partition?.isolatedNode) return [];
    const { value, sentMs } = taken.event;
    const index = this.#history.sent.indexOf(taken.event);
    if (sideState.counted.includes(index)) {
      return this.#recordDeadEnd(replay, `the event ${this.#describe(value, sentMs)} counts twice`);
    }
    // `usedMs` is the time of the key's last event, and time never goes back for a key.
    const eventMs = Math.max(Math.floor(taken.arrivedMs), sideState.state.usedMs);
    const dueMs = this.#machine.dueMs(sideState.state);
    // A timer that is clearly earlier than the event must fire first. `tieMs` is the tolerance within which either
    // order is allowed.
    if (dueMs < eventMs - tieMs) return [];
    const state = copyState(sideState.state);
    const event = { topic: '', value, headers: {}, source: '', captures: {}, variables: undefined };
    // This branch of the search lets the event come before the timer, although its time may be slightly later. So give
    // the model a time just before the timer is due.
    this.#machine.take(state, event, Math.min(eventMs, dueMs - 1));
    // The cluster does not store a key whose state equals that of a new key and that has no timer, so it also forgets
    // the time of the key's last event. The model must do the same.
    if (state.isBlank && this.#machine.dueMs(state) === Infinity) state.usedMs = 0;
    const counted = [...sideState.counted, index];
    return this.#match({ ...replay, next: replay.next + 1, [side]: { ...sideState, state, counted } }, side, sentMs);
  }

  /** Fires the next timer of one side, if it may come before the next event. */
  #fireTimer(replay: SearchNode, side: Side): SearchNode[] {
    const sideState = replay[side];
    if (sideState === undefined) return [];
    // A timer cannot fire before the key's last event. The model can still report an earlier due time, because an event
    // with an old timestamp can open a window whose end has already passed.
    //
    // A merge can end alarms (`ended`), and each of them needs an output. Those outputs are due from `mergedMs` on.
    const { usedMs: lastEventMs, ended: alarmsEndedByMerge } = sideState.state;
    const dueMs = Math.max(
      this.#machine.dueMs(sideState.state),
      lastEventMs,
      alarmsEndedByMerge === undefined ? 0 : (replay.mergedMs ?? 0),
    );
    const nextEvent = this.#history.processed
      .slice(replay.next)
      .find(({ owner }) => replay.apart === undefined || side === 'main' || owner === this.#partition?.isolatedNode);
    const untilMs = nextEvent === undefined ? this.#history.endMs : this.#timersUntilMs(nextEvent, sideState.state);
    if (alarmsEndedByMerge === undefined && (dueMs > untilMs || this.#isMergeDue(replay, dueMs))) return [];
    const state = copyState(sideState.state);
    this.#machine.advance(state, dueMs);
    return this.#match({ ...replay, [side]: { ...sideState, state } }, side, dueMs);
  }

  /** Returns the time up to which timers may fire before this event. */
  #timersUntilMs(taken: ProcessedEvent, { usedMs: lastEventMs }: KeyState): number {
    return (
      Math.max(wasDelayed(this.#history.outages, taken) ? taken.processedMs : taken.arrivedMs, lastEventMs) + tieMs
    );
  }

  /**
   * Starts the partition. The isolated node continues with what it had of the key: the state from just before the cut,
   * or nothing.
   */
  #startPartition(replay: SearchNode): SearchNode[] {
    const { processed: taken } = this.#history;
    const fromMs = this.#partition?.fromMs;
    if (fromMs === undefined || replay.apart !== undefined || replay.mergedMs !== undefined) return [];
    const [beforeMs, afterMs] = [taken[replay.next - 1]?.processedMs ?? 0, taken[replay.next]?.processedMs ?? Infinity];
    // The sides can diverge only around the start of the partition. The isolated node may lack the changes of the last
    // `replicationMaxMs` before it.
    if (beforeMs > fromMs + tieMs || afterMs < fromMs - replicationMaxMs) return [];
    if (this.#machine.dueMs(replay.main.state) < fromMs - replicationMaxMs) return [];
    // The isolated node may start from the current state or from an empty one, so try both. The exception is a rule
    // with a schedule, which both sides continue. An empty state has no timer in this model, so the schedule would stop
    // if that state won the merge.
    if (this.#machine.plan.nextAt !== undefined) return [{ ...replay, apart: replay.main }];
    const blank = { state: new KeyState(this.#key), lastRun: -1, counted: [], isPartial: true };
    return [blank, replay.main].map((apart) => Object.assign({}, replay, { apart }));
  }

  /** Ends the partition, with each side whose state may win. */
  #endPartition(replay: SearchNode): SearchNode[] {
    const { main, apart } = replay;
    if (apart === undefined) return [];
    const { sent, outages } = this.#history;
    // An event that was sent to the isolated node may count on the losing side only. If there is such an event, accept
    // the events of both sides as processed. Otherwise the winner must have processed every event itself.
    const mayHaveSentToBoth = sent.some(({ to, sentMs }) => mayHaveLostEvent(outages, to, sentMs));
    const mergedMs = this.#partition?.fromMs;
    const merge = (winner: SideState, loser: SideState): SearchNode[] => {
      if (this.#winsByCompleteness(loser, winner)) return [];
      if (!this.#winsByCompleteness(winner, loser) && winner.state.usedMs < loser.state.usedMs - tieMs) return [];
      const state = copyState(winner.state);
      mergeAlarms(state, loser.state);
      const counted = mayHaveSentToBoth ? [...new Set([...main.counted, ...apart.counted])] : winner.counted;
      return [{ ...replay, main: { ...main, state, counted }, apart: undefined, mergedMs }];
    };
    return [...merge(main, apart), ...merge(apart, main)];
  }

  /**
   * True if the first side wins the merge even if `other` has a newer event. That is so if `other` started from an
   * empty state, the first side has a state worth storing, and the rule depends on earlier events.
   */
  #winsByCompleteness({ state }: SideState, other: SideState): boolean {
    const isStored = !state.isBlank || this.#machine.dueMs(state) < Infinity;
    return isStored && other.isPartial === true && needsHistory(this.#machine.plan);
  }

  /** True if the partition has ended before `atMs`, so that the sides must merge first. */
  #isMergeDue({ apart }: SearchNode, atMs: number): boolean {
    return apart !== undefined && atMs > (this.#partition?.untilMs ?? 0);
  }

  /** Matches each output of the last step with a run of the cluster. */
  #match(stepped: SearchNode, side: Side, dueMs: number): SearchNode[] {
    let replays = [stepped];
    for (const output of this.#outputs.splice(0)) {
      replays = replays.flatMap((replay) => this.#matchOne(replay, side, output, dueMs));
    }
    return replays;
  }

  #matchOne(replay: SearchNode, side: Side, output: unknown, dueMs: number): SearchNode[] {
    const { runs, outages } = this.#history;
    const sideState = replay[side] ?? replay.main;
    const untilMs = latestAcceptableMs(outages, dueMs);
    const matches: SearchNode[] = [];
    for (const [index, run] of runs.entries()) {
      // The run must follow the last matched one, and lie between shortly before the due time and the latest acceptable
      // time.
      if (index <= sideState.lastRun || run.atMs <= dueMs - 100 || run.atMs > untilMs) continue;
      if (normalize(run.output) !== normalize(output)) continue;
      const explained = [...new Set([...replay.explained, index])].toSorted((left, right) => left - right);
      matches.push({
        ...replay,
        explained,
        [side]: { ...sideState, lastRun: index, state: withAlarmId(sideState.state, run) },
      });
    }
    // Reverse them, so that the depth-first search pops the earliest match first.
    if (matches.length > 0) return matches.toReversed();
    const next = runs.find((_run, index) => !replay.explained.includes(index));
    const got = next === undefined ? 'nothing' : this.#describe(next.output, next.atMs);
    return this.#recordDeadEnd(replay, `expected ${this.#describe(output, dueMs)}, got ${got}`);
  }

  #recordDeadEnd({ next, explained }: SearchNode, text: string): SearchNode[] {
    const progress = next + explained.length;
    if (progress > this.#bestFailure.progress) this.#bestFailure = { progress, text };
    return [];
  }

  #describe(value: unknown, atMs: number): string {
    return `${normalize(value)} at ${Math.round(atMs - this.#history.startMs)} ms`;
  }
}

/** Adopts the alarm id that the cluster used. The id depends on the owner's clock, and a merge compares ids. */
function withAlarmId(state: KeyState, { output }: ActionRun): KeyState {
  if (state.alarm === undefined || readField(output, 'change') !== 'raised') return state;
  return Object.assign(copyState(state), { alarm: { ...state.alarm, id: String(readField(output, 'id')) } });
}

function copyState(state: KeyState): KeyState {
  return Object.assign(new KeyState(state.key), structuredClone(state));
}

/** Serializes an output without the fields that depend on the owner's clock. */
function normalize(output: unknown): string {
  return JSON.stringify(output, (name, value: unknown) =>
    ['id', 'atMs', 'raisedMs'].includes(name) ? undefined : value,
  );
}
