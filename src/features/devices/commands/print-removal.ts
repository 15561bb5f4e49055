import { ClusterError } from '../../../base/errors.js';
import type { Work } from '../../../host/commands/command.js';

/** Says what `device rm` has done. A history can outlive the record of its device. */
export function printRemoval(
  { print }: Pick<Work, 'print'>,
  wasKnown: boolean,
  { device, history = false }: { readonly device: string; readonly history?: boolean },
): void {
  if (!wasKnown && !history) throw unknownDevice(device);
  const subject = wasKnown ? `removed ${device}; its history` : `the history of ${device}`;
  const text = history ? `${subject} is hidden from all answers, and its erasure is queued` : `removed ${device}`;
  print({ device, removed: true }, text);
}

/** The error of a command for a device that nobody has seen. */
export function unknownDevice(name: string): ClusterError {
  return new ClusterError('not-found', `the cluster knows no device ${name}; see scalebus device ls`);
}
