import { ClusterError } from '../../base/errors.js';
import type { GuestCommandRuntime, CommandRuntime } from '../../host/commands/command.js';
import { nodeServiceName } from '../../host/node-version.js';
import type { NodeLevel, NodeLevels } from '../telemetry/log-level-fields.js';

/**
 * Throws `incompatible` if the connected node is too old to support log levels. If the change were forwarded to another
 * node, the audit log would miss it.
 */
export async function requireLogLevels({ guest }: GuestCommandRuntime): Promise<void> {
  const { name } = guest.host;
  const own = (await guest.instances(nodeServiceName)).find(({ node }) => node === name);
  if (own === undefined || 'setLogLevel' in own.service.methods) return;
  throw new ClusterError('incompatible', `node ${name}: its release has no log level; give a newer node with --node`);
}

/** Prints a line for each node. Throws `unavailable` after that if some nodes are missing. */
export function printLogLevels({ print }: CommandRuntime, { rows, missing }: NodeLevels): void {
  for (const row of rows) print(row, `${row.node}  ${levelToText(row)}`);
  if (missing.length === 0) return;
  throw new ClusterError('unavailable', missing.map(({ node, error }) => `node ${node}: ${error}`).join('; '));
}

function levelToText({ level, defaultLevel, leftMs }: NodeLevel): string {
  if (level === undefined) return 'has a logger of its program';
  if (leftMs === undefined) return level;
  const left = leftMs <= 120_000 ? `${Math.ceil(leftMs / 1000)} s` : `${Math.ceil(leftMs / 60_000)} min`;
  return `${level} for ${left}, then ${defaultLevel}`;
}
