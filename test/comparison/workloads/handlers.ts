import assert from 'node:assert/strict';
import type { ClientTask, WorkRequest } from '../../../src/clients/http/client-types.ts';
import { ClientWorker } from '../../../src/clients/http/client-worker.ts';
import { ClusterError, RetryLaterError, UnrecoverableError } from '../../../src/index.ts';
import type { WorkloadContext } from '../workload.ts';
import { startWorker } from './http-worker.ts';

/** Where the handler of a job or consumer runs. */
export type HandlerPlace = 'node' | 'streaming worker' | 'polling worker';

const refused = (): Error => Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' });

/** What handlers throw, by the name that their input gives. */
export const errors = {
  plain: () => new Error('the printer is jammed'),
  'with causes': () => new TypeError('fetch failed', { cause: new Error('no socket', { cause: refused() }) }),
  'without a message': () => new Error(''),
  'with a prefix': () => new Error('[db] the pool is empty'),
  long: () => new RangeError('long '.repeat(1000)),
  'of several lines': () => new SyntaxError('line 1\n  "líne" 2\t🙂'),
  aggregate: () => new AggregateError([refused(), refused()]),
  'of the cluster': () => new ClusterError('overloaded', 'too many calls', { cause: refused() }),
  'for a caller': () => new ClusterError('not-found', 'no such user', { details: { user: 7 } }),
  'with large details': () => new ClusterError('conflict', 'rows differ', { details: 'x'.repeat(1_100_000) }),
  string: () => 'out of paper',
  object: () => ({ status: 503, headers: { retry: 'soon' } }),
  nothing: () => undefined,
  unrecoverable: () => new UnrecoverableError('the user is deleted', { cause: 'status 410' }),
  'retry later': () => new RetryLaterError('rate limited', { delay: '2s', cause: refused() }),
  'retry at a past time': () => new RetryLaterError('locked', { at: 0 }),
} satisfies Record<string, () => unknown>;

/** What handlers return, by the name that their input gives. */
export const results = {
  object: () => ({ pages: [1, 2], title: 'Größe' }),
  nothing: () => undefined,
  null: () => null,
  date: () => ({ at: new Date(0) }),
  'too large to store': () => 'x'.repeat(20_000),
  'too large to send': () => 'x'.repeat(1_100_000),
  circular: () => {
    const response: Record<string, unknown> = {};
    return Object.assign(response, { request: { response } });
  },
} satisfies Record<string, () => unknown>;

/** Starts HTTP workers for `concurrency` tasks at a time. They run until the simulation ends. */
export function startWorkers(
  context: WorkloadContext,
  place: HandlerPlace,
  { concurrency = 1, ...source }: WorkRequest,
  handler: (task: ClientTask) => unknown,
): void {
  // A poll that has ended learns of a cancellation from a renewal, so the lease is short.
  const request = { ...source, lease: '3s' } as const;
  if (place === 'streaming worker') startWorker(context, { ...request, concurrency }, handler);
  if (place !== 'polling worker') return;
  assert.ok('job' in request || 'stream' in request);
  const poll = async (): Promise<never> => {
    const once = { ...request, limit: 1, wait: '20s' } as const;
    for (;;) await new ClientWorker(context.site.http, once, handler, { onError: () => undefined }).run();
  };
  for (let count = 0; count < concurrency; count += 1) {
    poll().catch((error: unknown) => context.record('end of a worker', String(error)));
  }
}
