import type { Terminal } from '../../../host/commands/terminal.js';

const periodMs = 2000;

/** Returns a function that shows its text if the command has shown none for two seconds. */
export function createProgress(terminal: Pick<Terminal, 'clock' | 'note'>): (text: string) => void {
  let shownMs = terminal.clock.now();
  return (text) => {
    if (terminal.clock.now() - shownMs < periodMs) return;
    shownMs = terminal.clock.now();
    terminal.note(text);
  };
}
