import type { Clock } from '../../base/clock.js';

/** The terminal of a command. Tests pass their own. */
export interface Terminal {
  /** Writes a result on standard output: a line for people, or one JSON text for programs. */
  line(text: string): void;
  /** Writes a line about the command itself on standard error. */
  note(text: string): void;
  /** Shows lines in place of the lines that the previous call showed. */
  show(lines: readonly string[]): Promise<void> | void;
  /** Asks for a line that is not shown, or takes the next line of standard input if that is no terminal. A person types a new secret twice. */
  readSecret(prompt: string, kind?: 'new'): Promise<string>;
  /** Asks a question whose default is no. Resolves with `undefined` if nobody answers in time. It is missing unless a person is at the terminal. */
  readonly confirm?: ((question: string, timeoutMs: number) => Promise<boolean | undefined>) | undefined;
  /** Aborts at Ctrl-C and at SIGTERM. */
  readonly signal: AbortSignal;
  /** Calls `reload` at each SIGHUP, which then does not abort the signal. It is missing where SIGHUP means that a person has closed the terminal. */
  readonly onReload?: ((reload: () => void) => void) | undefined;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
}
