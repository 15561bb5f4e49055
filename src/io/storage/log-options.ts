/** Defaults and validation for the options of an append-only log on disk. A *segment* is one of the files of a log. */
import {
  checkFunction,
  checkInteger,
  checkObject,
  checkOptionNames,
  checkWord,
  withoutUndefined,
} from '../../base/option-checks.ts';
import type { Durability, LogOptions, LogRetention } from './log.ts';

/** `LogOptions` with defaults applied and derived values added. */
export interface ResolvedLogOptions {
  readonly durability: Durability;
  readonly syncIntervalMs: number;
  readonly retention: LogRetention;
  /** How to handle corrupt records. See `LogOptions`. */
  readonly damage: 'skip' | 'cut' | 'refuse';
  readonly priority: 'high' | 'normal';
  readonly onDropped?: LogOptions['onDropped'];
  readonly findGrace?: LogOptions['findGrace'];
  readonly usesReserve?: LogOptions['usesReserve'];
  /** Size at which a new segment is started. */
  readonly segmentBytes: number;
  /** Maximum number of bytes that may be queued for the disk. */
  readonly waitingBytesMax: number;
}

/** Applies defaults and validates the options. Throws `invalid-options`, naming the invalid option. */
export function resolveLogOptions(userOptions: LogOptions): ResolvedLogOptions {
  checkOptionNames(userOptions, optionNames, 'a log');
  const options = { ...defaults, ...withoutUndefined(userOptions) };
  checkWord('durability', options.durability, durabilities);
  checkInteger('syncIntervalMs', options.syncIntervalMs, 10, 600_000);
  checkWord('damage', options.damage, corruptionPolicies);
  checkWord('priority', options.priority, priorities);
  checkRetention(options.retention);
  const { fileBytes = segmentBytesOf(options.retention), onDropped } = userOptions;
  if (onDropped !== undefined) checkFunction('onDropped', onDropped);
  checkInteger('fileBytes', fileBytes, segmentBytesMin, 0x4000_0000);
  const { durability, syncIntervalMs, retention, damage, priority } = options;
  return {
    durability,
    syncIntervalMs,
    retention,
    damage,
    priority,
    onDropped,
    findGrace: userOptions.findGrace,
    usesReserve: userOptions.usesReserve,
    segmentBytes: fileBytes,
    waitingBytesMax,
  };
}

/**
 * Default segment size: an eighth of the byte limit. Only whole segments are deleted, so a log exceeds its limit by up
 * to one segment.
 */
function segmentBytesOf({ bytes = Infinity, bytesMax = Infinity }: LogRetention): number {
  return Math.min(segmentBytesMax, Math.max(segmentBytesMin, Math.ceil(Math.min(bytes, bytesMax) / 8)));
}

function checkRetention(retention: LogRetention): void {
  checkObject('retention', 'give an object of limits', retention);
  checkOptionNames(retention, retentionNames, 'retention');
  for (const name of ['ageMs', 'bytes', 'records', 'bytesMax'] as const) {
    const value = retention[name];
    if (value !== undefined) checkInteger(`retention.${name}`, value, 0, Number.MAX_SAFE_INTEGER);
  }
  if (retention.whenFull !== undefined) checkWord('retention.whenFull', retention.whenFull, policies);
}

const optionNames = new Set([
  'durability',
  'syncIntervalMs',
  'retention',
  'damage',
  'fileBytes',
  'priority',
  'onDropped',
  'findGrace',
  'usesReserve',
]);
const retentionNames = new Set(['ageMs', 'bytes', 'records', 'bytesMax', 'whenFull']);
const durabilities = new Set(['written', 'interval', 'synced']);
const corruptionPolicies = new Set(['skip', 'cut', 'refuse']);
const priorities = new Set(['high', 'normal']);
const policies = new Set(['drop-oldest', 'refuse']);

const defaults = {
  durability: 'synced',
  syncIntervalMs: 1000,
  retention: {},
  damage: 'skip',
  priority: 'normal',
} as const;

/**
 * Largest default segment size. After a crash, one segment is scanned to find the end of the log, which takes 0.1 s for
 * 64 MiB.
 */
const segmentBytesMax = 0x400_0000;
const segmentBytesMin = 0x4000;

/** Limit of the write queue: what a fast disk writes in 0.1 s, and enough for the largest record. */
const waitingBytesMax = 0x100_0000;
