import type { JobStatus } from '../../../src/index.ts';

/** A call of a handler, which returns its token unless it throws. */
export interface Attempt {
  readonly id: string;
  readonly attempt: number;
  readonly token: number;
  readonly atMs: number;
  readonly throws: boolean;
  /** The session or connection of the worker. It has at most `concurrency` runs at a time. */
  readonly lease: string;
  /** The attempt is lost with any of these: its processes, its session or its task. */
  readonly holders: readonly string[];
}

/** A kill has a time. A lost session or task has none, because its holder may hear of it late. */
export interface Loss {
  readonly lost: string;
  readonly atMs?: number;
}

/** What became of the runs of one job. */
export interface RunHistory {
  readonly started: readonly string[];
  readonly events: readonly (Attempt | Loss)[];
  readonly statuses: readonly Pick<JobStatus, 'id' | 'state' | 'result'>[];
  readonly concurrency: number;
  /** The option `retry.attempts`. */
  readonly tries: number;
}

/** Checks that each run has ended, and was repeated only after a failure or a lost lease. `takeovers` counts the latter. */
export function checkRepeats(history: RunHistory): { faults: string[]; takeovers: number } {
  const faults: string[] = [];
  const runs = new Map(history.started.map((id): [string, Attempt[]] => [id, []]));
  const lostAtMs = new Map<string, number>();
  for (const event of history.events) {
    if ('lost' in event) lostAtMs.set(event.lost, Math.min(event.atMs ?? 0, lostAtMs.get(event.lost) ?? Infinity));
    else if (runs.get(event.id)?.push(event) === undefined) faults.push(`${event.id} ran without a start`);
  }
  const statuses = new Map(history.statuses.map((status) => [status.id, status]));
  const takeovers = new Map<string, number>();
  const checkRepeat = ({ id, attempt, token, throws, holders, lease }: Attempt, next: Attempt): void => {
    if (next.token === token || next.attempt <= attempt) faults.push(`${id} repeated an attempt or a token`);
    if (throws) return;
    const isLost = holders.some((holder) => (lostAtMs.get(holder) ?? Infinity) <= next.atMs);
    if (isLost) takeovers.set(lease, (takeovers.get(lease) ?? 0) + 1);
    else faults.push(`${id} ran again while ${lease} held it or had ended it`);
  };
  for (const [id, attempts] of runs) {
    attempts.sort((left, right) => left.token - right.token);
    for (const [index, next] of attempts.entries()) {
      const earlier = attempts[index - 1];
      if (earlier !== undefined) checkRepeat(earlier, next);
    }
    const fault = findWrongEnd(attempts, statuses.get(id), history.tries);
    if (fault !== undefined) faults.push(`${id} ${fault}`);
  }
  // Otherwise a kill would excuse all that its victim has ever finished.
  for (const [lease, count] of takeovers) {
    if (count > history.concurrency) faults.push(`${lease} lost ${count} runs, which is more than it could hold`);
  }
  return { faults, takeovers: [...takeovers.values()].reduce((sum, count) => sum + count, 0) };
}

function findWrongEnd(
  attempts: readonly Attempt[],
  status: RunHistory['statuses'][number] | undefined,
  tries: number,
): string | undefined {
  if (status?.state !== 'done' && status?.state !== 'failed') return 'has not ended';
  const last = attempts.at(-1);
  if (last === undefined) return 'ended without an attempt';
  if (status.state === 'done') {
    return !last.throws && status.result === last.token ? undefined : 'lacks the result of its last attempt';
  }
  return last.throws && attempts.filter(({ throws }) => throws).length >= tries ? undefined : 'failed with tries left';
}
