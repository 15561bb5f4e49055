/** Defaults and validation for the options of an append-only log on disk. A *segment* is one of the files of a log. */
import { callback, choice, count, fields } from '../../config/kinds.ts';
import { methodOptions } from '../../config/method-options.ts';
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
export function resolveLogOptions(given: LogOptions): ResolvedLogOptions {
  const { fileBytes, ...options } = logOptions.read('a log', given);
  return { ...options, segmentBytes: fileBytes ?? segmentBytesOf(options.retention), waitingBytesMax };
}

/**
 * Default segment size: an eighth of the byte limit. Only whole segments are deleted, so a log exceeds its limit by up
 * to one segment.
 */
function segmentBytesOf({ bytes = Infinity, bytesMax = Infinity }: LogRetention): number {
  return Math.min(segmentBytesMax, Math.max(segmentBytesMin, Math.ceil(Math.min(bytes, bytesMax) / 8)));
}

/**
 * Largest default segment size. After a crash, one segment is scanned to find the end of the log, which takes 0.1 s for
 * 64 MiB.
 */
const segmentBytesMax = 0x400_0000;
const segmentBytesMin = 0x4000;

/** Limit of the write queue: what a fast disk writes in 0.1 s, and enough for the largest record. */
const waitingBytesMax = 0x100_0000;

const limit = count({ min: 0 });

const logOptions = methodOptions({
  durability: choice(['written', 'interval', 'synced'], { defaultValue: 'synced' }),
  syncIntervalMs: count({ min: 10, max: 600_000, defaultValue: 1000 }),
  retention: fields(
    { ageMs: limit, bytes: limit, records: limit, bytesMax: limit, whenFull: choice(['drop-oldest', 'refuse']) },
    { defaultValue: {} },
  ),
  damage: choice(['skip', 'cut', 'refuse'], { defaultValue: 'skip' }),
  fileBytes: count({ min: segmentBytesMin, max: 0x4000_0000 }),
  priority: choice(['high', 'normal'], { defaultValue: 'normal' }),
  onDropped: callback<NonNullable<LogOptions['onDropped']>>(),
  findGrace: callback<NonNullable<LogOptions['findGrace']>>(),
  usesReserve: callback<() => boolean>(),
});
