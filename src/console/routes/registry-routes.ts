import { ClusterError } from '../../core/errors.js';
import type { RegistryEntry } from '../../state/registry/api/registry-backend.js';
import type { Registry, RegistryEvent, RegistryWriteOptions } from '../../state/registry/api.js';
import { jsonAnswer } from '../error-answer.js';
import type { Route, RouteCall } from '../route.js';
import { limitField, optional, required, type RouteInput } from '../route-input.js';
import { type RouteParts, takeRows } from './route-parts.js';
import { itemEvents, itemsAnswer } from '../items-answer.js';
import type { CancelToken } from '../../core/cancel.js';
import { PushQueue } from '../../core/collections/push-queue.js';

const key = {
  path: required('name', 'the key'),
  ifRevision: optional('count', 'the revision that the key must have; 0 if it must not exist'),
};

/** The addresses of the keys in the registry. */
export function registryRoutes({ node, clock }: RouteParts): readonly Route[] {
  return [
    {
      method: 'GET',
      area: 'registry',
      path: '/api/registry',
      summary: 'A key and the keys below it, without those of resources',
      query: {
        path: optional('name', '/ unless given'),
        after: optional('name', 'the last key of the page before'),
        stale: optional('flag', 'accepts an old answer, which needs no majority'),
        limit: limitField,
      },
      run: async ({ input }) => {
        const { revision, entries } = await node.registry.list(input.text('path') || '/', {
          stale: input.all['stale'] === true,
        });
        const after = input.text('after');
        const isShown = ({ path }: RegistryEntry): boolean => path > after && !isResource(path);
        return jsonAnswer({ revision, ...(await takeRows(entries.filter(isShown), input.limit)) });
      },
    },
    {
      method: 'GET',
      area: 'registry',
      path: '/api/registry/live',
      summary: 'The changes of a key and of the keys below it, without those of resources',
      events: itemEvents,
      query: {
        path: optional('name', '/ unless given'),
        afterRevision: required('count', 'the revision that /api/registry has given'),
      },
      run: (call) => itemsAnswer(clock, (cancel) => watchKeys(node.registry, call, cancel)),
    },
    {
      method: 'POST',
      area: 'registry',
      path: '/api/registry/put',
      summary: 'Writes a key',
      body: { ...key, value: required('text', 'its value') },
      run: async ({ input }) =>
        jsonAnswer({ revision: await node.registry.put(pathOf(input), input.text('value'), conditionOf(input)) }),
    },
    {
      method: 'POST',
      area: 'registry',
      path: '/api/registry/delete',
      summary: 'Deletes one key',
      body: key,
      run: async ({ input }) => jsonAnswer(await node.registry.delete(pathOf(input), conditionOf(input))),
    },
  ];
}

const waitingChangesMax = 1000;

async function* watchKeys(
  registry: Registry,
  { input, caller }: RouteCall,
  cancel: CancelToken,
): AsyncIterable<RegistryEvent> {
  const queue = new PushQueue<RegistryEvent>();
  const watch = registry
    .watch(input.text('path') || '/', { afterRevision: input.count('afterRevision') ?? 0 })
    .subscribe({
      next: (event) =>
        queue.size < waitingChangesMax
          ? queue.push(event)
          : queue.fail(new ClusterError('overflow', 'the client is too slow: ask again with its last revision')),
      error: (error: unknown) => queue.fail(ClusterError.from(error, 'internal')),
      complete: () => queue.end(),
    });
  cancel.listen(() => queue.end());
  try {
    for await (const event of queue) {
      caller.require('view', 'registry');
      if (event.type === 'snapshot') {
        throw new ClusterError('compacted', 'changes are missing: read /api/registry again');
      }
      const changes = event.changes.filter(({ path }) => !isResource(path));
      if (changes.length > 0) yield { ...event, changes };
    }
  } finally {
    watch.unsubscribe();
  }
}

/** These keys hold the passwords of accounts and bridges. */
function isResource(path: string): boolean {
  return path === '/resources' || path.startsWith('/resources/');
}

function pathOf(input: RouteInput): string {
  if (!isResource(input.text('path'))) return input.text('path');
  throw new ClusterError('unauthorized', 'the keys below /resources change only through /api/resources/apply');
}

function conditionOf(input: RouteInput): RegistryWriteOptions {
  const ifRevision = input.count('ifRevision');
  return ifRevision === undefined ? {} : { ifRevision };
}
