import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import { readField } from '../../../base/errors.ts';
import type { KeyOutput } from '../machine/rule-effects.ts';
import type { OwnedSlot } from './owned-slot.ts';
import { outputMark } from './rule-role.ts';

export interface DelayedOutputsDeps {
  readonly clock: Clock;
  /** Called when the total size of the records changes by `bytes`. */
  count(bytes: number): void;
  /** Called when the delay of an output has elapsed. Its record is still stored. */
  due(slot: OwnedSlot, record: Uint8Array): void;
}

/** An alarm change that is stored now, and passed to its step later. */
export interface DelayedOutput {
  readonly slot: OwnedSlot;
  readonly key: string;
  /**
   * Identifies who the message is for: the path of the step, together with its `forEach` item. A key has at most one
   * delayed output per `line`.
   */
  readonly line: string;
  readonly output: KeyOutput;
  readonly record: Uint8Array;
}

interface DelayedEntry extends Omit<DelayedOutput, 'output'> {
  readonly id: string;
  /** The `active` field of the alarm change. */
  readonly isActive: unknown;
  /** When the alarm changed. */
  readonly atMs: number;
  readonly cancel: CancelTimer;
}

/**
 * Holds alarm notifications that may not be sent yet, because the repeat limit (`every`) of their step or a mute is in
 * effect. The `Outbox` of the rule adds them, and runs each when its timer fires.
 *
 * An *output* is what a rule passes to its actions, here an alarm change such as `raised`. A *key* identifies the alarm
 * within its rule, and a *slot* is a group of keys that one node owns. Each delayed output is also stored as a
 * replicated record of its slot, so the next owner of the slot runs it too.
 */
export class DelayedOutputs {
  readonly #deps: DelayedOutputsDeps;
  readonly #byKey = new Map<string, Map<string, DelayedEntry>>();

  constructor(deps: DelayedOutputsDeps) {
    this.#deps = deps;
  }

  /** Delays an output. Of two outputs with the same key and `line`, the newer one wins. */
  add({ output, ...delayed }: DelayedOutput, waitMs: number): void {
    const { slot, key, line, record } = delayed;
    const { clock } = this.#deps;
    this.dropSuperseded(key, line, output.output);
    const lines = this.#byKey.get(key) ?? new Map<string, DelayedEntry>();
    if (lines.has(line)) return;
    const cancel = clock.setTimer(after(clock.now(), waitMs), () => {
      this.#forget(waiting);
      this.#deps.due(slot, record);
    });
    const waiting = {
      ...delayed,
      id: output.id,
      isActive: readField(output.output, 'active'),
      atMs: timeOf(output.output),
      cancel,
    };
    this.#byKey.set(key, lines.set(line, waiting));
    this.#deps.count(record.length);
    // Store the record with the next write of the slot. `outputMark` is the key prefix of output records.
    slot.changes.push({ key: outputMark + output.id, value: record });
  }

  /** Deletes the delayed output of a key and `line`, unless it is newer than this alarm change. */
  dropSuperseded(key: string, line: string, alarm: unknown): void {
    const waiting = this.#byKey.get(key)?.get(line);
    if (waiting !== undefined && waiting.atMs <= timeOf(alarm)) this.#delete(waiting);
  }

  /**
   * Deletes the delayed outputs that this alarm change contradicts, including those of steps that the change will not
   * reach.
   */
  dropContradicted(key: string, alarm: unknown): void {
    if (this.#byKey.size === 0) return;
    for (const waiting of this.#byKey.get(key)?.values() ?? []) {
      if (waiting.isActive !== readField(alarm, 'active')) this.#delete(waiting);
    }
  }

  /** Forgets the outputs of one slot, or of all slots. Their records stay for the next owner. */
  release(slot?: OwnedSlot): void {
    for (const lines of this.#byKey.values()) {
      for (const waiting of lines.values()) if (waiting.slot === (slot ?? waiting.slot)) this.#forget(waiting);
    }
  }

  #delete(waiting: DelayedEntry): void {
    this.#forget(waiting);
    waiting.slot.changes.push({ key: outputMark + waiting.id, value: undefined });
  }

  #forget({ key, line, record, cancel }: DelayedEntry): void {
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
