/**
 * Settles the job runs that HTTP workers, external programs that fetch tasks, have taken from a node that has stopped
 * since. That node has stored each worker's lease with its run, so this node needs nothing from it.
 */
import { ClusterError, errorText } from '../../base/errors.ts';
import { within } from '../../base/time/waiting.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { jobs } from '../jobs/feature.ts';
import type { SettledTask } from './api.ts';
import type { SettleEntry } from './options.ts';
import type { PendingOutcomes } from './pending-outcomes.ts';
import { readWorkId, toLeaseHolder } from './work-permissions.ts';
import { toRunResult } from './work-sources.ts';
import { entryToOutcome } from './worker-session.ts';

/** Time for reading or renewing a lease. It is short, so that an outage does not delay a worker's other entries. */
const timeoutMs = 1000;

/** Applies an entry to the stored lease of its run. Resolves with `undefined` if the task has no such lease. */
export async function settleLeasedRun(
  host: FeatureHost,
  pending: PendingOutcomes,
  entry: SettleEntry,
  user: string,
): Promise<SettledTask | undefined> {
  const { id } = entry;
  const { name, run = '' } = readWorkId(id);
  const { clock } = host.parts;
  if (entry.working !== true && pending.has(id)) return pending.statusOf(id, user);
  try {
    const finding = host.use(jobs).then((nodeJobs) => nodeJobs.findLeasedRun(name, run, toLeaseHolder(id, user)));
    const leasedRun = await within(clock, timeoutMs, finding);
    if (leasedRun === undefined) return undefined;
    if (entry.working === true) return { id, ...(await within(clock, timeoutMs, renew(leasedRun, entry.progress))) };
    // A repeat of this entry may have arrived meanwhile.
    if (pending.has(id)) return pending.statusOf(id, user);
    const stored = leasedRun.end(() => toRunResult(entryToOutcome(entry)));
    return await pending.add(id, { user, leaseMs: leasedRun.leaseMs, stored });
  } catch (error) {
    return { id, status: 'retry', error: errorText(error) };
  }
}

async function renew(
  leasedRun: { renew(progress: unknown): Promise<boolean> },
  progress: unknown,
): Promise<Omit<SettledTask, 'id'>> {
  try {
    return { status: (await leasedRun.renew(progress)) ? 'ok' : 'lost' };
  } catch (error) {
    const isRefused = error instanceof ClusterError && (error.code === 'too-large' || error.code === 'invalid-value');
    if (progress === undefined || !isRefused) throw error;
    // A progress that cannot be stored must not cost the worker its lease.
    return { ...(await renew(leasedRun, undefined)), error: errorText(error) };
  }
}
