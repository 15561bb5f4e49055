import { ClusterError } from '../../../base/errors.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import type { CommitOptions, ResourceCommit } from '../api.ts';
import { readCommitOptions } from '../api/resource-changes.ts';
import { changeToLines } from './resource-lines.ts';

/** Timeout of the prompt. A script may have inherited the terminal, and must not hang on it. */
const promptTimeoutMs = 30_000;

/**
 * Protects the user of `apply`, `rollback` or `delete` from deleting stored data by accident. At a terminal it first
 * sends the change as a dry run, and prompts if that would delete data. Resolves with the input for the real commit,
 * which `toInput` builds.
 *
 * Rejects with `cancelled` if the user declines or does not reply.
 */
export async function confirmLosses<Input>(
  { terminal, json }: GuestCommandRuntime,
  send: (input: Input) => Promise<ResourceCommit>,
  flags: CommitOptions & { readonly yes: boolean },
  toInput: (options: CommitOptions) => Input,
): Promise<Input> {
  const options = readCommitOptions(flags);
  if (terminal.confirm === undefined || json || flags.yes || options.dryRun === true) return toInput(options);
  const { changes } = await send(toInput({ ...options, dryRun: true }));
  const changesWithLosses = changes.filter(({ deletes }) => deletes !== undefined);
  for (const line of changesWithLosses.flatMap((change) => changeToLines(change, true))) terminal.note(line);
  if (changesWithLosses.length === 0) return toInput(options);
  const prompt = `Delete this data? Without an answer in ${promptTimeoutMs / 1000} s, the command ends.`;
  const reply = await terminal.confirm(prompt, promptTimeoutMs);
  if (reply === true) return toInput(options);
  if (reply === undefined) terminal.note('nobody has answered; give --yes to delete without a prompt');
  throw new ClusterError('cancelled', 'nothing was changed');
}
