import { after, type CancelTimer, type Clock } from '../../../base/clock.js';
import { readField } from '../../../base/errors.js';
import type { KeyOutput } from '../machine/rule-effects.js';
import type { OwnedSlot } from './owned-slot.js';
import { outputMark } from './rule-role.js';

/** What the delayed outputs need. */
export interface DelayedOutputsDeps {
  readonly clock: Clock;
  /** The bytes of the records have changed by this number. */
  count(bytes: number): void;
  /** The wait has ended. The record is still stored. */
  due(slot: OwnedSlot, record: Uint8Array): void;
}

/** The change of an alarm whose record is stored, and whose step runs later. */
export interface DelayedOutput {
  readonly slot: OwnedSlot;
  readonly key: string;
  /** The name of its queue. A key has one output in each. */
  readonly line: string;
  readonly output: KeyOutput;
  readonly record: Uint8Array;
}

interface Waiting extends Omit<DelayedOutput, 'output'> {
  readonly id: string;
  readonly isActive: unknown;
  readonly atMs: number;
  readonly cancel: CancelTimer;
}

/** The messages about alarms that wait for the end of their limit. Their records are those of outputs, so the next owner of a key runs them too. */
export class DelayedOutputs {
  readonly #deps: DelayedOutputsDeps;
  readonly #byKey = new Map<string, Map<string, Waiting>>();

  constructor(deps: DelayedOutputsDeps) {
    this.#deps = deps;
  }

  /** Of two outputs in one line, the newer one stays. */
  add({ output, ...given }: DelayedOutput, waitMs: number): void {
    const { slot, key, line, record } = given;
    const { clock } = this.#deps;
    this.replace(key, line, output.output);
    const lines = this.#byKey.get(key) ?? new Map<string, Waiting>();
    if (lines.has(line)) return;
    const cancel = clock.setTimer(after(clock.now(), waitMs), () => {
      this.#forget(waiting);
      this.#deps.due(slot, record);
    });
    const waiting = {
      ...given,
      id: output.id,
      isActive: readField(output.output, 'active'),
      atMs: timeOf(output.output),
      cancel,
    };
    this.#byKey.set(key, lines.set(line, waiting));
    this.#deps.count(record.length);
    slot.changes.push({ key: outputMark + output.id, value: record });
  }

  /** Deletes what waits in a line, unless it is newer than this change of the alarm. */
  replace(key: string, line: string, alarm: unknown): void {
    const waiting = this.#byKey.get(key)?.get(line);
    if (waiting !== undefined && waiting.atMs <= timeOf(alarm)) this.#delete(waiting);
  }

  /** Deletes what this change of the alarm makes untrue, also in steps that the change will not reach. */
  contradict(key: string, alarm: unknown): void {
    if (this.#byKey.size === 0) return;
    for (const waiting of this.#byKey.get(key)?.values() ?? []) {
      if (waiting.isActive !== readField(alarm, 'active')) this.#delete(waiting);
    }
  }

  /** Leaves the outputs of a slot, or all, to the next owner. */
  release(slot?: OwnedSlot): void {
    for (const lines of this.#byKey.values()) {
      for (const waiting of lines.values()) if (waiting.slot === (slot ?? waiting.slot)) this.#forget(waiting);
    }
  }

  #delete(waiting: Waiting): void {
    this.#forget(waiting);
    waiting.slot.changes.push({ key: outputMark + waiting.id, value: undefined });
  }

  #forget({ key, line, record, cancel }: Waiting): void {
    const lines = this.#byKey.get(key);
    cancel();
    lines?.delete(line);
    if (lines?.size === 0) this.#byKey.delete(key);
    this.#deps.count(-record.length);
  }
}

function timeOf(alarm: unknown): number {
  return Number(readField(alarm, 'atMs'));
}
