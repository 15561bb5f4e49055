/**
 * Cancels, retries and removes runs (pieces of work) of a job, one at a time or all in a state. Each action is a
 * compare-and-set on the head of a run, which is its entry in the queue, and returns false if the run has changed since
 * that was read.
 */
import { optionError } from '../../base/option-checks.ts';
import type { JobsDeps } from './job-deps.ts';
import { headToEnded, headToRun } from './job-records.ts';
import type { BulkAction, JobListState } from './job-states.ts';
import type { JobStore } from './job-store.ts';
import { isCursor, isEndedState, lastScheduledKey, type RunHead, toCursor } from './machine/job-queue.ts';
import { createRun, scheduledKey } from './machine/run-records.ts';
import { mayBeCut } from './stream/queue-contract.ts';
import type { BulkPage } from './wires.ts';

/** Maximum runs in one page of a bulk action, which must finish within the deadline of a call. */
const runsPerPage = 1000;
/** Maximum concurrent commits of a bulk action in the registry. A stream takes a whole page in one batch. */
const commitsMax = 50;

export async function cancelRun(store: JobStore, head: RunHead, { nodeName: node, clock }: JobsDeps): Promise<boolean> {
  const { key, version, attempt, claim } = head;
  const run = headToRun(head);
  const outcome = { state: 'failed', error: 'the run was cancelled', isCancelled: true } as const;
  const record = { id: run.id, attempt, node, endedAtMs: clock.wallMs(), ...outcome, run };
  // A worker aborts a handler whose claim is gone, and can no longer store its outcome.
  if (!(await store.change({ key, expected: claim === undefined ? 'unclaimed' : 'claimed', version, record }))) {
    return false;
  }
  await store.endCondition(head);
  return true;
}

/** Also returns false for a run whose input is not stored. */
export async function retryRun(store: JobStore, head: RunHead, dueAtMs?: number): Promise<boolean> {
  const { id, run } = headToEnded(head);
  if (run === undefined) return false;
  // An ended scheduled run has a key of its own, and goes back to the key of open scheduled runs.
  const key = head.key === lastScheduledKey ? scheduledKey : head.key;
  const cleared = { progress: undefined, packedProgress: undefined, startedAtMs: undefined, lastError: undefined };
  const record = { ...run, ...createRun(id, run.input), dueAtMs, ...cleared };
  return store.change({ key, expected: 'ended', version: head.version, record });
}

/**
 * Applies an action to the next page of the runs in a state. The pages end even while runs keep entering that state:
 * ended runs are listed newest first, and for the others the cursor carries how many of the initial number remain.
 */
export async function changePage(
  store: JobStore,
  { action, state, after }: { readonly action: BulkAction; readonly state: JobListState; readonly after: string },
  deps: JobsDeps,
): Promise<BulkPage> {
  const { remaining, cursor } = await readPosition(store, state, after);
  if (remaining === 0) return { count: 0 };
  const heads = await store.list({ state, after: cursor, count: Math.min(remaining, runsPerPage) });
  const apply = (head: RunHead): Promise<boolean> => {
    if (action === 'cancel') return cancelRun(store, head, deps);
    return action === 'retry' ? retryRun(store, head) : store.remove(head);
  };
  let count = 0;
  const step = store.isMoved ? runsPerPage : commitsMax;
  // Retried runs join the queue in the order in which they had failed, as far as they are in one page.
  const ordered = action === 'retry' ? heads.toReversed() : heads;
  for (let start = 0; start < ordered.length; start += step) {
    count += (await Promise.all(ordered.slice(start, start + step).map(apply))).filter(Boolean).length;
  }
  const last = heads.at(-1);
  const hasMore = heads.length < remaining && (heads.length === runsPerPage || mayBeCut(heads));
  return last !== undefined && hasMore ? { count, next: `${remaining - heads.length}:${toCursor(last)}` } : { count };
}

async function readPosition(
  store: JobStore,
  state: JobListState,
  after: string,
): Promise<{ readonly remaining: number; readonly cursor: string }> {
  if (after === '') {
    return { remaining: isEndedState(state) ? Number.MAX_SAFE_INTEGER : await store.countOpen(state), cursor: '' };
  }
  const [, remaining, cursor] = /^(\d{1,16}):(.+)$/s.exec(after) ?? [];
  if (cursor !== undefined && isCursor(cursor)) return { remaining: Number(remaining), cursor };
  throw optionError('after', 'give next of the response before', after);
}
