import { ClusterError } from '../../core/errors.js';
import type { RegistryEntry } from '../../spi/registry-backend.js';
import type { RegistryWriteOptions } from '../../spi/registry.js';
import { jsonAnswer } from '../error-answer.js';
import type { Route } from '../route.js';
import { limitField, optional, required, type RouteInput } from '../route-input.js';
import { type RouteParts, takeRows } from './route-parts.js';

const key = {
  path: required('name', 'the key'),
  ifRevision: optional('count', 'the revision that the key must have; 0 if it must not exist'),
};

/** The addresses of the keys in the registry. */
export function registryRoutes({ node }: RouteParts): readonly Route[] {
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
