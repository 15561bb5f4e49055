import type { Given } from '../../config/field.ts';
import { choice, duration, fields } from '../../config/kinds.ts';
import { logLevels, type LogLevel } from '../../base/logger.ts';
import type { MissingNode } from '../../host/operations/call-nodes.ts';
import { optional, required } from '../../host/operations/inputs.ts';

/** Duration of a log level change. A change always expires, so that a forgotten `debug` does not fill a disk. */
export const levelDuration = duration({ defaultValue: '15m', min: '1s', max: '24h' });

/** A level, or `default` for the level with which a node started. */
export const requestedLevel = choice([...logLevels, 'default']);

/** The input for querying the log levels of running nodes. */
export const levelQueryFields = fields({ node: optional('all by default') });

/** The input for changing the log levels of running nodes. */
export const levelChangeFields = fields({
  level: required('error, warn, info or debug; default goes back to the level of the options', requestedLevel),
  ...levelQueryFields.shape,
  durationMs: optional('time until the nodes go back to their default', levelDuration),
});

/** Which nodes get which level, and for how long. */
export type LevelChange = Given<typeof levelChangeFields>;

/** The log level of one node. Only `node` is set if the application supplied its own logger. */
export interface NodeLevel {
  readonly node: string;
  readonly level?: LogLevel;
  /** The level from the node's options. */
  readonly defaultLevel?: LogLevel;
  /** Time until the level reverts to `defaultLevel`, if it was changed. */
  readonly leftMs?: number;
}

/** The levels of the queried nodes. */
export interface NodeLevels {
  readonly rows: readonly NodeLevel[];
  readonly missing: readonly MissingNode[];
}
