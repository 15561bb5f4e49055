import { withoutUndefined } from '../../../base/option-checks.ts';
import { findTenant, stripTenantPrefixes } from '../../../base/tenant-names.ts';
import type { DeviceCommandOutcome } from '../api.ts';
import { nameToRef } from './device-name.ts';
import type { DirectoryContext } from './directory-context.ts';

/**
 * Header that marks a command that the directory of a hub sends to an edge. Both record it, but the hub does not store
 * the edge's record.
 */
export const notedAtHubHeader = 'scalebus-noted-at-hub';

/** A command as it was issued. */
export interface IssuedCommand {
  readonly name: string;
  readonly input: unknown;
  /** The account that issued the command, unless a program did. */
  readonly by?: string | undefined;
  /** The node at which the command was issued. */
  readonly node?: string;
  /** Id of the command, if it was queued. */
  readonly id?: string;
  /** True if the request has `notedAtHubHeader`. */
  readonly isNotedAtHub?: boolean;
}

/**
 * Call this when a command begins. Returns a function that records the outcome in the history, or `undefined` if the
 * device has no history.
 */
export function beginNote(
  { notes, clock }: Pick<DirectoryContext, 'notes' | 'clock'>,
  device: string,
  { name, isNotedAtHub, ...details }: IssuedCommand,
): ((outcome: DeviceCommandOutcome) => void) | undefined {
  if (!notes.isOn) return undefined;
  const { product, id } = nameToRef(device);
  if (!notes.isRecorded(product)) return undefined;
  const timeMs = clock.wallMs();
  const tenant = findTenant(product);
  const place = isNotedAtHub === true && notes.edge !== undefined && { onlyAt: notes.edge };
  return (outcome) => {
    const tenantMessage = tenant !== undefined &&
      outcome.status === 'failed' && { message: stripTenantPrefixes(tenant, outcome.message) };
    const value = withoutUndefined({ ...details, ...outcome, ...tenantMessage });
    void notes.add({ kind: 'command', product, device: id, timeMs, name, value, ...place });
  };
}
