import type { Given } from '../../config/field.js';
import { choice, duration, fields } from '../../config/kinds.js';
import { logLevels, type LogLevel } from '../../base/logger.js';
import type { MissingNode } from '../../host/operations/ask-nodes.js';
import { optional, required } from '../../host/operations/inputs.js';

/** A change of the level always ends, so that a forgotten `debug` does not fill a disk. */
export const levelDuration = duration({ usual: '15m', least: '1s', most: '24h' });

/** A level, or `default` for the one that a node has started with. */
export const wantedLevel = choice([...logLevels, 'default']);

/** Asks for the levels of running nodes. */
export const levelQueryFields = fields({ node: optional('all by default') });

/** Changes the levels of running nodes. */
export const levelChangeFields = fields({
  level: required('error, warn, info or debug; default goes back to the level of the options', wantedLevel),
  ...levelQueryFields.shape,
  durationMs: optional('time until the nodes go back to their default', levelDuration),
});

/** Which nodes get which level, and for how long. */
export type LevelChange = Given<typeof levelChangeFields>;

/** The level of one node. A node with a logger of its program has only its name here. */
export interface NodeLevel {
  readonly node: string;
  readonly level?: LogLevel;
  /** The level of its options. */
  readonly defaultLevel?: LogLevel;
  /** Time until it goes back to `defaultLevel`, if the level was changed. */
  readonly leftMs?: number;
}

/** The levels of the nodes that were asked. */
export interface NodeLevels {
  readonly rows: readonly NodeLevel[];
  readonly missing: readonly MissingNode[];
}
