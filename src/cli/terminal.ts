import pc from 'picocolors';
import { toJson } from '../core/plain-json.js';
import type { Clock } from '../core/clock.js';
import type { BusEvent, Receipt } from '../cluster/bus/api.js';

/** The terminal of a command. Tests pass their own. */
export interface Terminal {
  /** Writes a result on standard output: a line for people, or one JSON text for programs. */
  line(text: string): void;
  /** Writes a line about the command itself on standard error. */
  note(text: string): void;
  /** Shows lines in place of the lines that the previous call showed. */
  show(lines: readonly string[]): void;
  /** Aborts at Ctrl-C and at SIGTERM. */
  readonly signal: AbortSignal;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
}

/** One event for a person: topic, value, publisher. */
export function eventToLine(event: BusEvent): string {
  return `${pc.cyan(event.topic)} ${toJson(event.value)} ${pc.dim(`from ${event.source}`)}`;
}

/** The receipt of a publish, for a person. */
export function receiptToLine(receipt: Receipt): string {
  const dropped = receipt.dropped > 0 ? pc.red(`, ${receipt.dropped} dropped`) : '';
  return `${receipt.local} local, ${receipt.nodes} nodes, ${receipt.groups} groups${dropped}`;
}
