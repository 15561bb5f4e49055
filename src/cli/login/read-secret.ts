import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { ClusterError } from '../../base/errors.ts';

/** The unread lines of standard input, if it is not a terminal. Each secret takes one line. */
let pipedLines: Promise<string[]> | undefined;

/**
 * Prompts for a password without echoing it, or takes the next line of piped input. With `isNew` it prompts twice. The
 * terminal sends no signal while input is hidden, so Ctrl-C calls `interrupt`.
 */
export async function readSecret(prompt: string, isNew: boolean, interrupt: () => void): Promise<string> {
  if (!process.stdin.isTTY) {
    pipedLines ??= text(process.stdin).then((all) => all.split(/\r?\n/));
    return (await pipedLines).shift() ?? '';
  }
  const secret = await promptHidden(prompt, interrupt);
  if (!isNew || secret === (await promptHidden('The same again', interrupt))) return secret;
  throw new ClusterError('invalid-options', 'the two passwords differ');
}

async function promptHidden(prompt: string, interrupt: () => void): Promise<string> {
  // Without an output stream, readline does not echo the input.
  const lines = createInterface({ input: process.stdin, terminal: true, historySize: 0 });
  process.stderr.write(`${prompt}: `);
  try {
    return await new Promise((resolve, reject) => {
      lines.once('line', resolve).once('close', () => reject(new ClusterError('cancelled', 'no password was given')));
      lines.once('SIGINT', () => {
        interrupt();
        lines.close();
      });
    });
  } finally {
    lines.close();
    process.stderr.write('\n');
  }
}
