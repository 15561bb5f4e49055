import { ClusterError } from '../../base/errors.ts';
import type { GuestCommandRuntime, CommandRuntime } from '../../host/commands/command.ts';
import { nodeServiceName } from '../../host/node-version.ts';
import type { NodeLevel, NodeLevels } from '../telemetry/log-level-fields.ts';

/**
 * Throws `incompatible` if the node to which the command is connected is too old to support log levels. Such a node
 * could still forward the call to a newer one, but would not record the change in its audit log.
 */
export async function requireLogLevels({ guest }: GuestCommandRuntime): Promise<void> {
  const { name } = guest.host;
  const hostInstance = (await guest.instances(nodeServiceName)).find(({ node }) => node === name);
  if (hostInstance === undefined || 'setLogLevel' in hostInstance.service.methods) return;
  throw new ClusterError('incompatible', `node ${name}: its release has no log level; give a newer node with --node`);
}

/** Prints a line for each node. Throws `unavailable` after that if some nodes are missing. */
export function printLogLevels({ print }: CommandRuntime, { rows, missing }: NodeLevels): void {
  for (const row of rows) print(row, `${row.node}  ${levelToText(row)}`);
  if (missing.length === 0) return;
  throw new ClusterError('unavailable', missing.map(({ node, error }) => `node ${node}: ${error}`).join('; '));
}

/**
 * `level` is undefined if the application supplies its own logger. `leftMs` is the remaining time of a temporary level.
 */
function levelToText({ level, defaultLevel, leftMs }: NodeLevel): string {
  if (level === undefined) return 'has a logger of its program';
  if (leftMs === undefined) return level;
  const left = leftMs <= 120_000 ? `${Math.ceil(leftMs / 1000)} s` : `${Math.ceil(leftMs / 60_000)} min`;
  return `${level} for ${left}, then ${defaultLevel}`;
}
