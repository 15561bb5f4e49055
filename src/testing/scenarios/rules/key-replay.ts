import { readField } from '../../../base/errors.js';
import { KeyState } from '../../../features/rules/machine/key-state.js';
import { mergeAlarms, needsPast } from '../../../features/rules/machine/merge-state.js';
import { RuleMachine } from '../../../features/rules/machine/rule-machine.js';
import type { RulePlan } from '../../../features/rules/machine/rule-plan.js';
import {
  type ActionRun,
  copiedMs,
  hasWaited,
  isLostWith,
  latestMs,
  type Outage,
  type RuleHistory,
  slackMs,
  type TakenEvent,
  tieMs,
} from './rule-history.js';

/** The key as one half of the cluster knows it. */
interface Half {
  readonly state: KeyState;
  /** Its outputs start in their order, so the next one is behind this run. */
  readonly lastRun: number;
  /** The events that it has counted, as places in `sent`. */
  readonly counted: readonly number[];
  /** It began without the state of the key. */
  readonly isPartial?: boolean;
}

/** One explanation of the beginning of a history. */
interface Replay {
  /** The next place in `taken`. */
  readonly next: number;
  readonly main: Half;
  /** Exists during a partition. */
  readonly apart: Half | undefined;
  /** When the halves became one again. */
  readonly mergedMs: number | undefined;
  /** Places in `runs`. */
  readonly explained: readonly number[];
}

type Side = 'main' | 'apart';

/**
 * Gives the events of one key to a perfect node, and searches for a way in which it has exactly the outputs of the cluster. It has only the
 * choices that the guide names: a dead node loses its last events, an event that waited comes after a timer, and each half of a partition
 * goes on until one state stays: the whole one, or else that with the newest event.
 */
export class KeyReplay {
  readonly #key: string;
  readonly #history: RuleHistory;
  readonly #machine: RuleMachine;
  readonly #partition: Outage | undefined;
  readonly #outputs: unknown[] = [];
  /** Why the explanation that got furthest ended. */
  #fault = { progress: -1, text: 'the halves of the partition do not become one again' };

  /** `history` has only this key, and no repetitions of actions. */
  constructor(plan: RulePlan, key: string, history: RuleHistory) {
    this.#key = key;
    this.#history = history;
    this.#partition = history.outages.find(({ apart }) => apart !== undefined);
    this.#machine = new RuleMachine(plan, {
      join: () => undefined,
      count: () => undefined,
      behind: () => undefined,
      mayHold: () => true,
      output: (_key, { output }) => void this.#outputs.push(output),
      failed: (error) => {
        throw error;
      },
    });
  }

  /** Says why no way explains the history. */
  findFault(): string | undefined {
    const state = new KeyState(this.#key);
    if (this.#machine.plan.nextAt !== undefined) this.#machine.watch(state, this.#history.startMs);
    const main = { state, lastRun: -1, counted: [] };
    const open: Replay[] = [{ next: 0, main, apart: undefined, mergedMs: undefined, explained: [] }];
    const seen = new Set<string>();
    for (let replay = open.pop(); replay !== undefined; replay = open.pop()) {
      const text = JSON.stringify(replay);
      if (seen.has(text)) continue;
      seen.add(text);
      if (this.#isComplete(replay)) return undefined;
      open.push(...this.#split(replay), ...this.#merge(replay), ...this.#lose(replay));
      for (const side of ['apart', 'main'] as const) {
        open.push(...this.#fire(replay, side), ...this.#take(replay, side));
      }
    }
    return this.#fault.text;
  }

  #isComplete(replay: Replay): boolean {
    const { sent, taken, runs, outages, endMs } = this.#history;
    if (replay.next < taken.length || replay.apart !== undefined) return false;
    if (this.#machine.dueMs(replay.main.state) <= endMs - slackMs) return false;
    const lost = sent.find(
      ({ to, sentMs }, index) => !replay.main.counted.includes(index) && !isLostWith(outages, to, sentMs),
    );
    const extra = runs.find((_run, index) => !replay.explained.includes(index));
    if (lost !== undefined) this.#fail(replay, `the event ${this.#describe(lost.value, lost.sentMs)} is lost`);
    else if (extra !== undefined) this.#fail(replay, `${this.#describe(extra.output, extra.atMs)} is too much`);
    return lost === undefined && extra === undefined;
  }

  /** The next event died with its owner. */
  #lose(replay: Replay): Replay[] {
    const taken = this.#history.taken[replay.next];
    const isLost = this.#history.outages.some(
      ({ dead, fromMs }) =>
        taken !== undefined &&
        dead.includes(taken.owner) &&
        taken.takenMs <= fromMs &&
        taken.takenMs >= fromMs - copiedMs,
    );
    return isLost ? [{ ...replay, next: replay.next + 1 }] : [];
  }

  #take(replay: Replay, side: Side): Replay[] {
    const taken = this.#history.taken[replay.next];
    const half = replay[side];
    if (taken === undefined || half === undefined || this.#isMergeDue(replay, taken.takenMs)) return [];
    if (side === 'apart' && taken.owner !== this.#partition?.apart) return [];
    const { value, sentMs } = taken.event;
    const index = this.#history.sent.indexOf(taken.event);
    if (half.counted.includes(index)) {
      return this.#fail(replay, `the event ${this.#describe(value, sentMs)} counts twice`);
    }
    const eventMs = Math.max(Math.floor(taken.arrivedMs), half.state.usedMs);
    const dueMs = this.#machine.dueMs(half.state);
    if (dueMs < eventMs - tieMs) return [];
    const state = copyState(half.state);
    const event = { topic: '', value, headers: {}, source: '', captures: {}, variables: undefined };
    this.#machine.take(state, event, Math.min(eventMs, dueMs - 1));
    // A key with nothing to remember is not stored, so the time of its last event is forgotten too.
    if (state.isBlank && this.#machine.dueMs(state) === Infinity) state.usedMs = 0;
    const counted = [...half.counted, index];
    return this.#match({ ...replay, next: replay.next + 1, [side]: { ...half, state, counted } }, side, sentMs);
  }

  /** The next timer ends. */
  #fire(replay: Replay, side: Side): Replay[] {
    const half = replay[side];
    if (half === undefined) return [];
    // An old event can open a window that is due at once. So is what a merge has to announce.
    const { usedMs, ended } = half.state;
    const dueMs = Math.max(this.#machine.dueMs(half.state), usedMs, ended === undefined ? 0 : (replay.mergedMs ?? 0));
    const waiting = this.#history.taken
      .slice(replay.next)
      .find(({ owner }) => replay.apart === undefined || side === 'main' || owner === this.#partition?.apart);
    const untilMs = waiting === undefined ? this.#history.endMs : this.#timersUntilMs(waiting, half.state);
    if (ended === undefined && (dueMs > untilMs || this.#isMergeDue(replay, dueMs))) return [];
    const state = copyState(half.state);
    this.#machine.advance(state, dueMs);
    return this.#match({ ...replay, [side]: { ...half, state } }, side, dueMs);
  }

  /** Timers up to this time may end before an event. */
  #timersUntilMs(taken: TakenEvent, { usedMs }: KeyState): number {
    return Math.max(hasWaited(this.#history.outages, taken) ? taken.takenMs : taken.arrivedMs, usedMs) + tieMs;
  }

  /** The node that is partitioned goes on with what it had of the key: the state from just before the cut, or nothing. */
  #split(replay: Replay): Replay[] {
    const { taken } = this.#history;
    const fromMs = this.#partition?.fromMs;
    if (fromMs === undefined || replay.apart !== undefined || replay.mergedMs !== undefined) return [];
    const [beforeMs, afterMs] = [taken[replay.next - 1]?.takenMs ?? 0, taken[replay.next]?.takenMs ?? Infinity];
    if (beforeMs > fromMs + tieMs || afterMs < fromMs - copiedMs) return [];
    if (this.#machine.dueMs(replay.main.state) < fromMs - copiedMs) return [];
    // Each half keeps a schedule. A blank state has none, and would end it if it stayed after the merge.
    if (this.#machine.plan.nextAt !== undefined) return [{ ...replay, apart: replay.main }];
    const blank = { state: new KeyState(this.#key), lastRun: -1, counted: [], isPartial: true };
    return [blank, replay.main].map((apart) => Object.assign({}, replay, { apart }));
  }

  #merge(replay: Replay): Replay[] {
    const { main, apart } = replay;
    if (apart === undefined) return [];
    const { sent, outages } = this.#history;
    // If all events went to the main half, nothing excuses a state that lacks one of them.
    const hasBothSent = sent.some(({ to, sentMs }) => isLostWith(outages, to, sentMs));
    const mergedMs = this.#partition?.fromMs;
    const merge = (newest: Half, other: Half): Replay[] => {
      if (this.#isOnlyWhole(other, newest)) return [];
      if (!this.#isOnlyWhole(newest, other) && newest.state.usedMs < other.state.usedMs - tieMs) return [];
      const state = copyState(newest.state);
      mergeAlarms(state, other.state);
      const counted = hasBothSent ? [...new Set([...main.counted, ...apart.counted])] : newest.counted;
      return [{ ...replay, main: { ...main, state, counted }, apart: undefined, mergedMs }];
    };
    return [...merge(main, apart), ...merge(apart, main)];
  }

  /** True if the state of `half` must stay, whichever has the newest event. */
  #isOnlyWhole({ state }: Half, other: Half): boolean {
    const isStored = !state.isBlank || this.#machine.dueMs(state) < Infinity;
    return isStored && other.isPartial === true && needsPast(this.#machine.plan);
  }

  #isMergeDue({ apart }: Replay, atMs: number): boolean {
    return apart !== undefined && atMs > (this.#partition?.untilMs ?? 0);
  }

  /** Finds a run for each output of the last step. */
  #match(stepped: Replay, side: Side, dueMs: number): Replay[] {
    let replays = [stepped];
    for (const output of this.#outputs.splice(0)) {
      replays = replays.flatMap((replay) => this.#matchOne(replay, side, output, dueMs));
    }
    return replays;
  }

  #matchOne(replay: Replay, side: Side, output: unknown, dueMs: number): Replay[] {
    const { runs, outages } = this.#history;
    const half = replay[side] ?? replay.main;
    const untilMs = latestMs(outages, dueMs);
    const matches: Replay[] = [];
    for (const [index, run] of runs.entries()) {
      if (index <= half.lastRun || run.atMs <= dueMs - 100 || run.atMs > untilMs) continue;
      if (meaningOf(run.output) !== meaningOf(output)) continue;
      const explained = [...new Set([...replay.explained, index])].toSorted((left, right) => left - right);
      matches.push({ ...replay, explained, [side]: { ...half, lastRun: index, state: withAlarmId(half.state, run) } });
    }
    if (matches.length > 0) return matches.toReversed();
    const next = runs.find((_run, index) => !replay.explained.includes(index));
    const got = next === undefined ? 'nothing' : this.#describe(next.output, next.atMs);
    return this.#fail(replay, `expected ${this.#describe(output, dueMs)}, got ${got}`);
  }

  #fail({ next, explained }: Replay, text: string): Replay[] {
    const progress = next + explained.length;
    if (progress > this.#fault.progress) this.#fault = { progress, text };
    return [];
  }

  #describe(value: unknown, atMs: number): string {
    return `${meaningOf(value)} at ${Math.round(atMs - this.#history.startMs)} ms`;
  }
}

/** The id of an alarm depends on the clock of its owner, and a merge compares ids. */
function withAlarmId(state: KeyState, { output }: ActionRun): KeyState {
  if (state.alarm === undefined || readField(output, 'change') !== 'raised') return state;
  return Object.assign(copyState(state), { alarm: { ...state.alarm, id: String(readField(output, 'id')) } });
}

function copyState(state: KeyState): KeyState {
  return Object.assign(new KeyState(state.key), structuredClone(state));
}

/** Without what depends on the clock of the owner. */
function meaningOf(output: unknown): string {
  return JSON.stringify(output, (name, value: unknown) =>
    ['id', 'atMs', 'raisedMs'].includes(name) ? undefined : value,
  );
}
