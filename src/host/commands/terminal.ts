import type { Clock } from '../../base/clock.ts';

/** The terminal of a command. Tests pass their own. */
export interface Terminal {
  /** Writes a result to standard output: a human-readable line, or one JSON value. */
  line(text: string): void;
  /** Writes a line about the command itself on standard error. */
  note(text: string): void;
  /** Replaces the lines that the previous call displayed. */
  show(lines: readonly string[]): Promise<void> | void;
  /**
   * Prompts for a line without echoing it, or reads the next line of standard input if that is not a terminal. A new
   * secret must be typed twice.
   */
  readSecret(prompt: string, kind?: 'new'): Promise<string>;
  /**
   * Prompts for a confirmation whose default is no. Resolves with `undefined` on timeout. Defined only for an
   * interactive terminal.
   */
  readonly confirm?: ((prompt: string, timeoutMs: number) => Promise<boolean | undefined>) | undefined;
  /** Aborts on Ctrl-C and on SIGTERM. */
  readonly signal: AbortSignal;
  /**
   * Calls `reload` on each SIGHUP, which then no longer aborts `signal`. Undefined where SIGHUP means that the terminal
   * was closed.
   */
  readonly onReload?: ((reload: () => void) => void) | undefined;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
}
