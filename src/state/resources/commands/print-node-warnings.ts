import type { GuestCommandRuntime } from '../../../host/commands/command.js';
import { warningsWire } from '../../../host/health-wire.js';
import { resourceService } from '../api/resource-changes.js';
import { warningsToLines } from './resource-lines.js';

/**
 * For `scalebus status`: prints the warnings of the connected node if the cluster has no registry, because then no node
 * sends a status report. This needs a direct link to the node (`runtime.guest`), so a command that logs in at a console
 * skips it.
 */
export async function printNodeWarnings(runtime: GuestCommandRuntime): Promise<void> {
  if (runtime.usesLogin() || (await runtime.nodesOf(resourceService)).length > 0) return;
  const { name } = runtime.guest.host;
  const instances = await runtime.guest.instances(warningsWire.service.name);
  if (!instances.some(({ node, service }) => node === name && warningsWire.name in service.methods)) return;
  const warnings = await runtime.call(warningsWire, undefined);
  if (warnings.length === 0) return;
  for (const line of [`${name}:`, ...warningsToLines(warnings)]) runtime.hint(line);
}
