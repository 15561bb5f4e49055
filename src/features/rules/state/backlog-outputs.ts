import { must } from '../../../base/assert.ts';
import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import { readField } from '../../../base/errors.ts';
import { findReceivedMs } from '../../../cluster/access/system-names.ts';
import type { RuleMessage } from '../api.ts';
import type { KeyOutput } from '../machine/rule-effects.ts';
import { isAnnouncedReport, isOutdated, withOutdated } from '../outdated-messages.ts';
import { messageToHeapBytes } from '../quota/heap-bytes.ts';
import type { OwnedSlot } from './owned-slot.ts';

export interface BacklogOutputsDeps {
  readonly clock: Clock;
  /** Called when the total size of the held outputs changes by `bytes`. */
  count(bytes: number): void;
  /** Stores the record of a held output with the next write of its slot, and returns its number in the slot. */
  store(slot: OwnedSlot, key: string, output: HeldOutput): number;
  /** Adds an output to the outbox. That overwrites the record from `store`. */
  run(slot: OwnedSlot, key: string, output: KeyOutput): void;
  /** Called when the last output of a key without an alarm has run as outdated, because no newer event has come. */
  expired(slot: OwnedSlot, key: string, firstVariables: KeyOutput['variables']): void;
}

/** The stored form of a held output. `heldMs` is how long the next owner of its key waits for the backlog. */
export interface HeldOutput extends KeyOutput {
  readonly heldMs: number;
}

/** A key that expects further events from a backlog. */
interface WaitingKey {
  readonly slot: OwnedSlot;
  /** The topics on which an edge has announced a newer report. */
  readonly topics: Set<string>;
  readonly held: { readonly number: number; readonly output: KeyOutput; readonly bytes: number }[];
  /** The variables of the first output that was held, such as `previous`. They describe the key before it. */
  firstVariables?: KeyOutput['variables'];
  /** How long the key waits for its next event. */
  waitMs: number;
  /** When the wait ends at the latest, or `Infinity` before the first output is held. */
  deadlineMs: number;
  cancel: CancelTimer | undefined;
}

/** How long the timers of a key wait for the next event from the backlog of an edge. */
export const delayedWaitMsMax = 30_000;
/** How long commands wait for the newer report that an edge has announced. A slow line can need minutes for a backlog. */
const reportWaitMs = 600_000;
/**
 * How long it waits after an old device event or the outdated output of a rule, which nothing may follow. By then the
 * timers of the key, which wait for delayed events too, have fired.
 */
const shortWaitMs = delayedWaitMsMax + 1000;
/** Number of keys that can wait. The outputs of further keys run immediately, with their commands. */
const waitingKeysMax = 100_000;

/**
 * Holds the commands of a stateful rule while their key catches up with the backlog of an edge. Only then is it known
 * which of them describe the present. All held outputs run, in order, but the others are marked as outdated, so that
 * they send no commands. A held output stands only for the actions that can cause a command (`OutputPart`).
 *
 * An *output* is what a rule passes to its actions, such as a raised alarm. A *key* is the unit of its state, such as a
 * device, and a *slot* is a group of keys that one node owns. A held output is stored in the same write as the change
 * that caused it, so the next owner of the slot holds it too.
 */
export class BacklogOutputs {
  readonly #deps: BacklogOutputsDeps;
  readonly #waiting = new Map<string, WaitingKey>();

  constructor(deps: BacklogOutputsDeps) {
    this.#deps = deps;
  }

  isWaiting(key: string): boolean {
    return this.#waiting.size > 0 && this.#waiting.has(key);
  }

  /** Call it before a key evaluates an event. */
  beforeEvent(slot: OwnedSlot, key: string, event: RuleMessage): void {
    if (!isOutdated(event) || (this.#waiting.size >= waitingKeysMax && !this.#waiting.has(key))) return;
    const waiting = this.#open(slot, key);
    if (isAnnouncedReport(event)) waiting.topics.add(event.topic);
    this.#wait(key, waiting, waiting.topics.size > 0 ? reportWaitMs : Math.max(waiting.waitMs, shortWaitMs));
  }

  /**
   * Call it after a waiting key has evaluated an event. If a timer of its alarm is overdue, such as `for`, the key waits
   * for that too, because it may change what is true.
   */
  afterEvent(key: string, event: RuleMessage, hasOverdueTimer: boolean): void {
    const waiting = this.#waiting.get(key);
    if (waiting === undefined || isOutdated(event)) return;
    waiting.topics.delete(event.topic);
    if (waiting.topics.size > 0) return;
    if (hasOverdueTimer) this.#wait(key, waiting, shortWaitMs);
    else this.end(key);
  }

  /**
   * Holds an output of a waiting key. Of the outputs that are no alarm changes, only the newest is held. An output with
   * a live cause ends the wait.
   */
  hold(key: string, output: KeyOutput): void {
    const waiting = must(this.#waiting.get(key), 'a waiting key');
    if (alarmOf(output) === undefined) this.outdate(key);
    this.#add(waiting, this.#deps.store(waiting.slot, key, { ...output, heldMs: waiting.waitMs }), output);
    if (isLive(output)) this.end(key);
    else this.#wait(key, waiting, waiting.waitMs);
  }

  /** Holds an output that an earlier owner has stored. Its topics are unknown, so any current event ends the wait. */
  adopt(slot: OwnedSlot, key: string, number: number, { heldMs, ...output }: HeldOutput): void {
    const waiting = this.#open(slot, key);
    this.#add(waiting, number, output);
    this.#wait(key, waiting, Math.max(waiting.waitMs, heldMs));
  }

  findNewest(key: string): KeyOutput | undefined {
    return this.#waiting.size === 0 ? undefined : this.#waiting.get(key)?.held.at(-1)?.output;
  }

  /** Runs the held outputs of a key as outdated. The key keeps waiting. Returns the variables of its first output. */
  outdate(key: string): KeyOutput['variables'] {
    const waiting = must(this.#waiting.get(key), 'a waiting key');
    for (const output of this.#take(waiting)) this.#deps.run(waiting.slot, key, withOutdated(output, true));
    return waiting.firstVariables;
  }

  /** Ends the wait of a key, and runs its outputs. Only the changes of an alarm can outdate each other. */
  end(key: string): void {
    const waiting = this.#waiting.get(key);
    if (waiting === undefined) return;
    const outputs = this.#forget(key, waiting);
    const isCurrent = createCurrentTest(outputs);
    for (const output of outputs) {
      this.#deps.run(waiting.slot, key, withOutdated(output, alarmOf(output) !== undefined && !isCurrent(output)));
    }
  }

  /** Forgets the keys of one slot, or of all slots. Their records stay for the next owner. */
  release(slot?: OwnedSlot): void {
    for (const [key, waiting] of this.#waiting) if (waiting.slot === (slot ?? waiting.slot)) this.#forget(key, waiting);
  }

  #open(slot: OwnedSlot, key: string): WaitingKey {
    const known = this.#waiting.get(key);
    const waiting = known ?? { slot, topics: new Set(), held: [], waitMs: 0, deadlineMs: Infinity, cancel: undefined };
    this.#waiting.set(key, waiting);
    return waiting;
  }

  #wait(key: string, waiting: WaitingKey, waitMs: number): void {
    const { clock } = this.#deps;
    waiting.waitMs = waitMs;
    waiting.cancel?.();
    const endMs = after(clock.now(), Math.min(waitMs, waiting.deadlineMs - clock.now()));
    waiting.cancel = clock.setTimer(endMs, () => this.#expire(key, waiting));
  }

  /** An old event that nothing has followed causes no command, unless it has raised an alarm. An old report does. */
  #expire(key: string, { slot, held, waitMs }: WaitingKey): void {
    if (waitMs === shortWaitMs && held.some(({ output }) => alarmOf(output) === undefined)) {
      this.#deps.expired(slot, key, this.outdate(key));
    }
    this.end(key);
  }

  #add(waiting: WaitingKey, number: number, output: KeyOutput): void {
    const { held } = waiting;
    if (held.length === 0) waiting.deadlineMs = after(this.#deps.clock.now(), reportWaitMs);
    waiting.firstVariables ??= output.variables;
    const bytes = messageToHeapBytes(output);
    held.push({ number, output, bytes });
    this.#deps.count(bytes);
  }

  #forget(key: string, waiting: WaitingKey): readonly KeyOutput[] {
    waiting.cancel?.();
    this.#waiting.delete(key);
    return this.#take(waiting);
  }

  #take(waiting: WaitingKey): readonly KeyOutput[] {
    const held = waiting.held.splice(0).toSorted((left, right) => left.number - right.number);
    for (const { bytes } of held) this.#deps.count(-bytes);
    return held.map(({ output }) => output);
  }
}

export function isHeldOutput(output: KeyOutput): output is HeldOutput {
  return typeof readField(output, 'heldMs') === 'number';
}

/**
 * Returns a test of whether one of a key's alarm changes describes the present. If the last alarm is active, its changes
 * do, without the missed reminders. Otherwise only the end of an alarm from before the backlog does, because the
 * commands for its raise were sent.
 */
function createCurrentTest(outputs: readonly KeyOutput[]): (output: KeyOutput) => boolean {
  const last = outputs.at(-1);
  if (fieldOf(last, 'active') === true) {
    return (one) =>
      one === last || (fieldOf(one, 'id') === fieldOf(last, 'id') && fieldOf(one, 'change') !== 'repeated');
  }
  const raised = new Set(outputs.filter((one) => fieldOf(one, 'change') === 'raised').map((one) => fieldOf(one, 'id')));
  return (one) => fieldOf(one, 'change') === 'cleared' && !raised.has(fieldOf(one, 'id'));
}

/** True if the event that caused an output arrived on time. An output whose event was not stored has no topic. */
function isLive(output: KeyOutput): boolean {
  return output.topic !== '' && !isOutdated(output) && findReceivedMs(output) === undefined;
}

function fieldOf(output: KeyOutput | undefined, name: string): unknown {
  return readField(output && alarmOf(output), name);
}

function alarmOf({ variables }: KeyOutput): unknown {
  return variables?.['alarm'];
}
