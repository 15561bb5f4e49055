import { withoutUndefined } from '../../../../base/option-checks.js';
import type { Random } from '../../../../base/random.js';
import { type Backoff, retryDelayMs } from '../../../../base/time/backoff.js';
import type { WantedState } from '../../api/wanted-state.js';
import { isReached, optionsOf, type Values, type Wish } from './wish.js';

/** What all wishes together want of one device. */
export interface Goal extends Pick<Wish, 'values' | 'options'> {
  /** Differs when anything else here differs. Never 0. */
  readonly digest: number;
  /** Why some desired values are left out. */
  readonly fault?: string | undefined;
}

/** How far a device is on its way to its goal. It is stored in its record, so the next owner goes on with the same pauses. */
export interface Sync {
  readonly version: number;
  /** That of the goal; 0 if nothing is wanted any more. */
  readonly digest: number;
  readonly state?: WantedState | undefined;
  /** The writes of this version that were sent, or may have been. */
  readonly tries?: number | undefined;
  /** The last attempts in a row that could not be sent. */
  readonly misses?: number | undefined;
  /** When the last attempt began, and on which connection. */
  readonly triedMs?: number | undefined;
  readonly session?: number | undefined;
  /** The end of the pause after it. */
  readonly dueMs?: number | undefined;
  /** What the device or its protocol has said against the last write. */
  readonly refusal?: string | undefined;
  /** The connection on which a write has last succeeded. Only for values that count by their delivery. */
  readonly deliveredTo?: number | undefined;
}

/** What is known about a device. */
export interface Facts {
  readonly goal: Goal | undefined;
  readonly reported: ReadonlyMap<string, unknown>;
  /** Its connection, if it has one. */
  readonly session: number | undefined;
  readonly isOnline: boolean;
  readonly nowMs: number;
}

/** A write, and its earliest time. */
export interface PlannedWrite {
  readonly values: Values;
  readonly dueMs: number;
}

/** `sync` is the given object if nothing has changed. */
export interface Review {
  readonly sync: Sync | undefined;
  readonly write?: PlannedWrite;
}

/** How a write has ended. `unknown`: it may have arrived. */
export type WriteEnd =
  | { readonly kind: 'taken'; readonly countsAsDelivery: boolean }
  | { readonly kind: 'refused'; readonly why: string }
  | { readonly kind: 'unsent' | 'unknown' };

const pauseMsMax = 3_600_000;
const afterWrite: Backoff = { backoffMs: 10_000, backoffMaxMs: pauseMsMax };
/** A device often reports before it subscribes to its commands. */
const afterMiss: Backoff = { backoffMs: 500, backoffMaxMs: pauseMsMax };
/** A device that leaves its values sooner than this after a write keeps its pauses, because something works against us. */
const calmMs = 600_000;
/** A device may restart because of the write. After this many tries, a new connection gets a write only once in `restartsMs`. */
const promptTriesMax = 3;
const restartsMs = 60_000;

/** Finds the state of a device, and what to send it. A review of its own result changes nothing. */
export function reviewSync(stored: Sync | undefined, facts: Facts): Review {
  const { goal, nowMs } = facts;
  if (goal === undefined) {
    return { sync: stored === undefined || stored.digest === 0 ? stored : beginVersion(stored, 0, nowMs) };
  }
  const present = stored?.digest === goal.digest ? stored : beginVersion(stored, goal.digest, nowMs);
  const differing = listDiffering(present, goal, facts);
  const sync = withState(present, goal, differing.length > 0, nowMs);
  if (differing.length === 0 || !facts.isOnline) return { sync };
  return { sync, write: { values: Object.fromEntries(differing), dueMs: findDueMs(sync, facts) } };
}

/** A write is about to be sent. It counts as a try from now on, because its node may die before the end. */
export function beginWrite(sync: Sync, session: number, nowMs: number, random: Pick<Random, 'below'>): Sync {
  const { tries = 0 } = sync;
  return withoutUndefined({
    ...sync,
    tries: tries + 1,
    misses: session === sync.session ? sync.misses : undefined,
    triedMs: Math.floor(nowMs),
    session,
    dueMs: Math.floor(nowMs + retryDelayMs(afterWrite, tries, random)),
  });
}

/** Notes the end of the write that has made `begun`. Returns `sync` itself if that changes nothing, as after a change of the goal. */
export function endWrite(
  sync: Sync,
  begun: Sync,
  end: WriteEnd,
  { nowMs, random }: { readonly nowMs: number; readonly random: Pick<Random, 'below'> },
): Sync {
  if (sync.version !== begun.version || sync.triedMs !== begun.triedMs) return sync;
  const { tries = 1, misses = 0 } = sync;
  if (end.kind === 'refused') return change(sync, { misses: undefined, refusal: end.why });
  if (end.kind === 'taken') {
    const deliveredTo = end.countsAsDelivery ? begun.session : sync.deliveredTo;
    return change(sync, { misses: undefined, refusal: undefined, deliveredTo });
  }
  if (end.kind === 'unknown') return change(sync, { misses: undefined });
  const dueMs = Math.floor(nowMs + retryDelayMs(afterMiss, misses, random));
  return { ...sync, tries: tries - 1, misses: misses + 1, dueMs };
}

/** Of two halves of the cluster, the later version stays. */
export function mergeSyncs(one: Sync | undefined, other: Sync | undefined): Sync | undefined {
  return (other?.version ?? 0) > (one?.version ?? 0) ? other : one;
}

/** Seconds keep the version growing when a record is lost, and fit into 32 bits. */
function beginVersion(stored: Sync | undefined, digest: number, nowMs: number): Sync {
  return { version: Math.max((stored?.version ?? 0) + 1, Math.floor(nowMs / 1000)), digest };
}

function listDiffering({ deliveredTo }: Sync, goal: Goal, { reported, session }: Facts): [string, unknown][] {
  // A device that says nothing about a value may have lost it with its connection.
  const isDelivered = deliveredTo !== undefined && deliveredTo === (session ?? deliveredTo);
  return Object.entries(goal.values).filter(([name, value]) => {
    const options = optionsOf(goal, name);
    if (options?.confirm === 'delivery' && !reported.has(name)) return !isDelivered;
    return !isReached(value, reported.get(name), options?.tolerance);
  });
}

function withState(sync: Sync, { fault }: Goal, differs: boolean, nowMs: number): Sync {
  if (!differs) return change(sync, { state: fault === undefined ? 'in-sync' : 'refused', refusal: undefined });
  const state = (fault ?? sync.refusal) === undefined ? 'pending' : 'refused';
  const wasCalm = sync.state === 'in-sync' && nowMs - (sync.triedMs ?? 0) >= calmMs;
  return change(sync, wasCalm ? { state, tries: undefined, misses: undefined, dueMs: undefined } : { state });
}

function findDueMs({ tries = 0, triedMs = 0, dueMs = 0, session }: Sync, facts: Facts): number {
  // The clock of an earlier owner was far ahead.
  if (dueMs > facts.nowMs + 2 * pauseMsMax) return 0;
  if (session === facts.session) return dueMs;
  return tries < promptTriesMax ? 0 : Math.min(dueMs, triedMs + restartsMs);
}

function change(sync: Sync, fields: Partial<Sync>): Sync {
  const isSame = Object.entries(fields).every(([name, value]) => Reflect.get(sync, name) === value);
  return isSame ? sync : withoutUndefined({ ...sync, ...fields });
}
