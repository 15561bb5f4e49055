import { ClusterError } from '../../base/errors.ts';
import type { CommandRuntime } from '../../host/commands/command.ts';
import type { NodeLevel, NodeLevels } from '../telemetry/log-level-fields.ts';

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
