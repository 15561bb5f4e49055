import { type Route, toRoutes } from '../../src/console/route.ts';
import { loadOperations } from '../../src/node/all-operations.ts';
import type { Workload } from './workload.ts';

/**
 * Lists a request for every declared operation that only reads, so a new operation is compared without a change here.
 * Each is requested without inputs, and with each subject of the workloads that one of its inputs accepts.
 */
export async function listQueries(workloads: readonly Workload[]): Promise<readonly string[]> {
  const subjects = workloads.flatMap((workload) => Object.entries(workload.subjects ?? {}));
  const reads = await listReadRoutes();
  const generated = reads.flatMap(({ path: fullPath, query }) => {
    const path = fullPath.slice('/api/'.length);
    const withSubjects = subjects.flatMap(([input, values]) => {
      if (path.includes(`{${input}}`)) return values.map((value) => path.replace(`{${input}}`, value));
      return input in query ? values.map((value) => `${path}?${input}=${value}`) : [];
    });
    const requests = [path, ...withSubjects].filter((request) => !request.includes('{'));
    // A shorter page would show different rows if unrelated things happened in another order.
    return requests.map((request) =>
      'limit' in query ? `${request}${request.includes('?') ? '&' : '?'}limit=500` : request,
    );
  });
  return [...generated, ...workloads.flatMap(({ queries = [] }) => queries)];
}

export async function listReadRoutes(): Promise<readonly Route[]> {
  const routes = toRoutes(await loadOperations());
  return routes.filter(({ method, operation }) => method === 'GET' && operation.events === undefined);
}
