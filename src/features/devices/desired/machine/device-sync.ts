/**
 * The state machine that decides when to write desired values to one device. It compares the device's reported values
 * with its goal, plans a write of those that differ, and backs off while the device does not follow. It does no I/O:
 * the caller stores the `Sync` and sends the writes. A `session` is the number of one connection of the device.
 */
import { withoutUndefined } from '../../../../base/option-checks.ts';
import type { Random } from '../../../../base/random.ts';
import { type Backoff, retryDelayMs } from '../../../../base/time/backoff.ts';
import type { WantedState } from '../../api/desired-state.ts';
import { isReached, optionsOf, type Values, type DesiredSpec } from './desired-spec.ts';

/** The effective desired values of one device, merged from its own, those of its labels and those of its product. */
export interface Goal extends Pick<DesiredSpec, 'values' | 'options'> {
  /** Hash of the other fields. Never 0. */
  readonly digest: number;
  /** Reason why some desired values were omitted. */
  readonly fault?: string | undefined;
}

/**
 * Progress of a device towards its goal. It is stored in the device's record, so that the next owner continues with the
 * same backoff.
 */
export interface Sync {
  /** Grows each time the goal changes. */
  readonly version: number;
  /** Digest of the goal, or 0 if the device no longer has desired values. */
  readonly digest: number;
  readonly state?: WantedState | undefined;
  /** Number of writes for this goal that were sent, or may have been. */
  readonly tries?: number | undefined;
  /** Number of consecutive attempts that could not be sent. */
  readonly misses?: number | undefined;
  /** Start time of the last attempt. */
  readonly triedMs?: number | undefined;
  /** The connection that the last attempt used. */
  readonly session?: number | undefined;
  /** End of the backoff after the last attempt. */
  readonly dueMs?: number | undefined;
  /** Reason for which the device or its protocol refused the last write. */
  readonly refusal?: string | undefined;
  /** Connection on which a write last succeeded. Set only for values with `confirm: 'delivery'`. */
  readonly deliveredTo?: number | undefined;
}

/** Current information about a device, from which `reviewSync` decides. */
export interface SyncInput {
  readonly goal: Goal | undefined;
  readonly reported: ReadonlyMap<string, unknown>;
  /** The device's connection, if it has one. */
  readonly session: number | undefined;
  readonly isOnline: boolean;
  readonly nowMs: number;
}

/** A write, and the earliest wall time at which to send it. 0 means immediately. */
export interface PlannedWrite {
  readonly values: Values;
  readonly dueMs: number;
}

/** Result of `reviewSync`. `sync` is the same object as the stored one if nothing has changed. */
export interface Review {
  readonly sync: Sync | undefined;
  readonly write?: PlannedWrite;
}

/**
 * Result of a write. `taken`: the device accepted it, and `countsAsDelivery` is true if it had a value with
 * `confirm: 'delivery'`. `unsent`: it definitely was not sent. `unknown`: it may or may not have arrived.
 */
export type WriteResult =
  | { readonly kind: 'taken'; readonly countsAsDelivery: boolean }
  | { readonly kind: 'refused'; readonly why: string }
  | { readonly kind: 'unsent' | 'unknown' };

const pauseMsMax = 3_600_000;
const writeBackoff: Backoff = { backoffMs: 10_000, backoffMaxMs: pauseMsMax };
/**
 * Backoff after a write that could not be sent. It starts short, because a device often reports before it subscribes to
 * its commands.
 */
const missBackoff: Backoff = { backoffMs: 500, backoffMaxMs: pauseMsMax };
/**
 * If a device that was in sync reports other values at least this long after the last write, the backoff starts afresh.
 * If it happens sooner, something else is probably changing the values, and the backoff keeps growing so that the two
 * do not fight.
 */
const stableMs = 600_000;
/**
 * A device that reconnects gets its write immediately, regardless of the backoff, but only for this many tries. After
 * that it gets at most one per `reconnectWriteIntervalMs`, because the write itself may be what restarts the device,
 * which would cause a loop.
 */
const immediateTriesMax = 3;
const reconnectWriteIntervalMs = 60_000;

/**
 * Computes the sync state of a device, and the write to send to it. Idempotent: reviewing its own result changes
 * nothing.
 */
export function reviewSync(stored: Sync | undefined, input: SyncInput): Review {
  const { goal, nowMs } = input;
  if (goal === undefined) {
    // The device has no desired values. If it had some before, record their removal once, as digest 0.
    return { sync: stored === undefined || stored.digest === 0 ? stored : beginVersion(stored, 0, nowMs) };
  }
  const current = stored?.digest === goal.digest ? stored : beginVersion(stored, goal.digest, nowMs);
  const differing = listDiffering(current, goal, input);
  const sync = withState(current, goal, differing.length > 0, nowMs);
  if (differing.length === 0 || !input.isOnline) return { sync };
  return { sync, write: { values: Object.fromEntries(differing), dueMs: findDueMs(sync, input) } };
}

/**
 * Records that a write is about to be sent. It counts as a try immediately, because this node may die before the write
 * ends.
 */
export function beginWrite(sync: Sync, session: number, nowMs: number, random: Pick<Random, 'below'>): Sync {
  const { tries = 0 } = sync;
  return withoutUndefined({
    ...sync,
    tries: tries + 1,
    misses: session === sync.session ? sync.misses : undefined,
    triedMs: Math.floor(nowMs),
    session,
    dueMs: Math.floor(nowMs + retryDelayMs(writeBackoff, tries, random)),
  });
}

/**
 * Records the result of the write for which `beginWrite` returned `begun`. Returns `sync` itself if nothing changes,
 * such as when the goal has changed meanwhile.
 */
export function endWrite(
  sync: Sync,
  begun: Sync,
  result: WriteResult,
  { nowMs, random }: { readonly nowMs: number; readonly random: Pick<Random, 'below'> },
): Sync {
  if (sync.version !== begun.version || sync.triedMs !== begun.triedMs) return sync;
  const { tries = 1, misses = 0 } = sync;
  if (result.kind === 'refused') return withFields(sync, { misses: undefined, refusal: result.why });
  if (result.kind === 'taken') {
    const deliveredTo = result.countsAsDelivery ? begun.session : sync.deliveredTo;
    return withFields(sync, { misses: undefined, refusal: undefined, deliveredTo });
  }
  if (result.kind === 'unknown') return withFields(sync, { misses: undefined });
  // The write was not sent, so it counts as a miss and no longer as a try.
  const dueMs = Math.floor(nowMs + retryDelayMs(missBackoff, misses, random));
  return { ...sync, tries: tries - 1, misses: misses + 1, dueMs };
}

/** Merges two sync states after a partition. The higher version wins. */
export function mergeSyncs(one: Sync | undefined, other: Sync | undefined): Sync | undefined {
  return (other?.version ?? 0) > (one?.version ?? 0) ? other : one;
}

/**
 * Starts a new version. The version number is at least the current time in seconds, so that it keeps growing even if
 * the record is lost. Seconds keep it within 32 bits.
 */
function beginVersion(stored: Sync | undefined, digest: number, nowMs: number): Sync {
  return { version: Math.max((stored?.version ?? 0) + 1, Math.floor(nowMs / 1000)), digest };
}

function listDiffering({ deliveredTo }: Sync, goal: Goal, { reported, session }: SyncInput): [string, unknown][] {
  // A delivery counts only for its connection, because a device that never reports a value may lose it when it
  // reconnects. While the device has no connection, its last delivery still counts.
  const isDelivered = deliveredTo !== undefined && deliveredTo === (session ?? deliveredTo);
  return Object.entries(goal.values).filter(([name, value]) => {
    const options = optionsOf(goal, name);
    if (options?.confirm === 'delivery' && !reported.has(name)) return !isDelivered;
    return !isReached(value, reported.get(name), options?.tolerance);
  });
}

function withState(sync: Sync, { fault }: Goal, differs: boolean, nowMs: number): Sync {
  if (!differs) return withFields(sync, { state: fault === undefined ? 'in-sync' : 'refused', refusal: undefined });
  const state = (fault ?? sync.refusal) === undefined ? 'pending' : 'refused';
  const wasStable = sync.state === 'in-sync' && nowMs - (sync.triedMs ?? 0) >= stableMs;
  return withFields(sync, wasStable ? { state, tries: undefined, misses: undefined, dueMs: undefined } : { state });
}

/** Returns when the next write may be sent, or 0 for immediately. */
function findDueMs({ tries = 0, triedMs = 0, dueMs = 0, session }: Sync, input: SyncInput): number {
  // Ignore a due time that comes from an earlier owner whose clock was far ahead.
  if (dueMs > input.nowMs + 2 * pauseMsMax) return 0;
  if (session === input.session) return dueMs;
  return tries < immediateTriesMax ? 0 : Math.min(dueMs, triedMs + reconnectWriteIntervalMs);
}

function withFields(sync: Sync, fields: Partial<Sync>): Sync {
  const isSame = Object.entries(fields).every(([name, value]) => Reflect.get(sync, name) === value);
  return isSame ? sync : withoutUndefined({ ...sync, ...fields });
}
