import { withoutUndefined } from '../../../base/option-checks.js';
import { findTenant, toOwnText } from '../../../base/tenant-names.js';
import type { DeviceCommandOutcome } from '../api.js';
import { nameToRef } from './device-name.js';
import type { DirectoryContext } from './directory-context.js';

/** Marks a request on the bus whose sender tells the history itself. */
export const notedHeader = 'scalebus-noted';

/** A command as it was given. */
export interface GivenCommand {
  readonly name: string;
  readonly input: unknown;
  /** The account, if it did not come from a program. */
  readonly by?: string | undefined;
  /** The node that it came from. */
  readonly node?: string;
  /** Of a kept command. */
  readonly id?: string;
}

/** Call it when a command begins. The result takes its outcome; it is `undefined` if the device has no history. */
export function beginNote(
  { notes, clock }: Pick<DirectoryContext, 'notes' | 'clock'>,
  device: string,
  { name, ...given }: GivenCommand,
): ((outcome: DeviceCommandOutcome) => void) | undefined {
  if (!notes.isOn) return undefined;
  const { product, id } = nameToRef(device);
  if (!notes.isRecorded(product)) return undefined;
  const timeMs = clock.wallMs();
  const tenant = findTenant(product);
  return (outcome) => {
    const words = tenant !== undefined &&
      outcome.status === 'failed' && { message: toOwnText(tenant, outcome.message) };
    const value = withoutUndefined({ ...given, ...outcome, ...words });
    void notes.add({ kind: 'command', product, device: id, timeMs, name, value });
  };
}
