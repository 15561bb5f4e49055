import type { GuestCommandRuntime } from '../../../host/commands/command.js';
import { warningsWire } from '../../../host/concerns-wire.js';
import { resourceService } from '../api/resource-changes.js';
import { concernsToLines } from './resource-lines.js';

/**
 * Prints the warnings of the connected node if the cluster has no registry, because then no node sends a report. This
 * is not possible through a console.
 */
export async function hintAtConcerns(work: GuestCommandRuntime): Promise<void> {
  if (work.usesLogin() || (await work.nodesOf(resourceService)).length > 0) return;
  const { name } = work.guest.host;
  const instances = await work.guest.instances(warningsWire.service.name);
  if (!instances.some(({ node, service }) => node === name && warningsWire.name in service.methods)) return;
  const concerns = await work.call(warningsWire, undefined);
  if (concerns.length === 0) return;
  for (const line of [`${name}:`, ...concernsToLines(concerns)]) work.hint(line);
}
