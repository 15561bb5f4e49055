import type { Terminal } from './terminal.ts';

const intervalMs = 2000;

/** Returns a function that prints the progress of a long task, at most every two seconds. */
export function createProgress(terminal: Terminal): (describe: () => string) => void {
  let shownAt = terminal.clock.now();
  return (describe) => {
    if (terminal.clock.now() - shownAt < intervalMs) return;
    shownAt = terminal.clock.now();
    terminal.note(describe());
  };
}
