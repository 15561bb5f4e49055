import { ClusterError } from '../../../base/errors.ts';
import type { CommandRuntime } from '../../../host/commands/command.ts';

/** Prints the result of `device rm`. A history can outlive the record of its device. */
export function printRemoval(
  { print }: Pick<CommandRuntime, 'print'>,
  wasKnown: boolean,
  { device, history = false }: { readonly device: string; readonly history?: boolean },
): void {
  if (!wasKnown && !history) throw unknownDevice(device);
  const subject = wasKnown ? `removed ${device}; its history` : `the history of ${device}`;
  const text = history ? `${subject} is hidden from all results, and its erasure is queued` : `removed ${device}`;
  print({ device, removed: true }, text);
}

/** Creates the error that a CLI command reports for an unknown device. */
export function unknownDevice(name: string): ClusterError {
  return new ClusterError('not-found', `the cluster knows no device ${name}; see scalebus device ls`);
}
