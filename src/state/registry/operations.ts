import type { CancelToken } from '../../base/cancel.ts';
import { PushQueue } from '../../base/collections/push-queue.ts';
import { ClusterError } from '../../base/errors.ts';
import type { FeatureRef } from '../../host/feature.ts';
import { itemEvents, liveItems } from '../../host/operations/live.ts';
import type { OperationRequest, PermissionHolder } from '../../host/operations/operation-request.ts';
import { boolean, duration, fields } from '../../config/kinds.ts';
import { optional, required, nonNegativeInteger } from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { page, takeRows } from '../../host/operations/paging.ts';
import type { RegistryEvent } from './api.ts';
import type { NodeRegistry } from './node-registry.ts';

const registry: FeatureRef<unknown, NodeRegistry> = { name: 'registry' };
const viewAccess = { right: ['view', 'registry'] } as const;
const manageAccess = { right: ['manage', 'registry'], audit: ['path'] } as const;
const rootPathField = optional('/ by default');
const keyFields = {
  path: required('the key'),
  ifRevision: optional('the revision that the key must have; 0 if it must not exist', nonNegativeInteger),
};
const lockHandle = fields({ name: required('the lock'), session: required('what /api/registry/lock has given') });

/**
 * The registry's operations on the console's HTTP API. In each, `right` is the required permission, `handleHttp` the
 * handler, `commands` the equivalent CLI commands, and `differs` how the operation differs from them.
 *
 * Without a login, the commands in `commands/` bypass this API and connect directly to the registry.
 */
export const operations = [
  defineOperation({
    ...viewAccess,
    summary: 'list a key and the keys below it',
    input: fields({
      path: rootPathField,
      stale: optional('accepts an old result, which needs no majority', boolean()),
      ...page,
    }),
    http: 'GET /api/registry',
    handleHttp: async ({ path = '/', after = '', stale = false, limit }, { api }) => {
      const { revision, entries } = await api(registry).list(path, { stale });
      const shown = entries.filter((entry) => entry.path > after && !isSecret(entry.path));
      return { revision, ...(await takeRows(shown, limit)) };
    },
    commands: ['registry ls', 'registry get'],
    differs: 'without the keys of resources',
  }),
  defineOperation({
    ...viewAccess,
    summary: 'stream the changes of a key and of the keys below it',
    input: fields({
      path: rootPathField,
      afterRevision: required('the revision that /api/registry has given', nonNegativeInteger),
    }),
    http: 'GET /api/registry/live',
    events: itemEvents,
    handleHttp: ({ path = '/', afterRevision }, request) =>
      liveItems(request.clock, (cancel) => watchKeys(request, path, afterRevision, cancel)),
    commands: ['registry watch'],
    differs: 'only the changes after a revision, without those of resources',
  }),
  defineOperation({
    ...manageAccess,
    summary: 'write a key',
    input: fields({ ...keyFields, value: required('its value') }),
    http: 'POST /api/registry/put',
    recorded: { isFrequent: true },
    handleHttp: async ({ path, value, ...condition }, { api }) => ({
      revision: await api(registry).put(checkNotSecret(path), value, condition),
    }),
    commands: ['registry put'],
  }),
  defineOperation({
    ...manageAccess,
    summary: 'delete one key',
    input: fields(keyFields),
    http: 'POST /api/registry/delete',
    recorded: { isFrequent: true },
    handleHttp: ({ path, ...condition }, { api }) => api(registry).delete(checkNotSecret(path), condition),
    commands: ['registry delete'],
  }),
  defineOperation({
    right: manageAccess.right,
    summary: 'join the queue of a lock; the place expires unless it is renewed within the session timeout',
    input: fields({
      name: required('the lock'),
      sessionMs: optional(
        'time after which the place of a silent holder is free',
        duration({ defaultValue: '5s', min: 500, max: '10m' }),
      ),
    }),
    http: 'POST /api/registry/lock',
    recorded: { isFrequent: true },
    audit: ['name'],
    handleHttp: async ({ name, sessionMs }, { api, caller }) =>
      (await api(registry).load()).lent.enter(caller.name, name, sessionMs),
    commands: ['registry lock'],
    differs: 'runs no program',
  }),
  defineOperation({
    right: manageAccess.right,
    summary: 'renew a place in the queue of a lock; the response has a token if it holds the lock',
    input: lockHandle,
    http: 'POST /api/registry/lock/renew',
    audit: false,
    handleHttp: async (input, { api, caller }) => (await api(registry).load()).lent.renew(caller.name, input),
  }),
  defineOperation({
    right: manageAccess.right,
    summary: 'release a lock, or a place in its queue',
    input: lockHandle,
    http: 'POST /api/registry/unlock',
    recorded: { isFrequent: true },
    audit: ['name'],
    handleHttp: async (input, { api, caller }) => (await api(registry).load()).lent.leave(caller.name, input),
  }),
  defineOperation({
    right: requireExport,
    summary:
      'get all keys, including those of resources and tokens; it needs permission to manage registry, resources and cluster',
    http: 'POST /api/registry/export',
    handleHttp: (_input, { api }) => api(registry).list('/'),
    commands: ['registry copy'],
    differs: 'writes to no other registry',
  }),
];

/** An export reveals the same secrets as a backup, so it requires the permissions for that too. */
function requireExport(_input: object, caller: PermissionHolder): void {
  for (const area of ['registry', 'resources', 'cluster']) caller.require('manage', area);
  if (caller.deviceScope === undefined) return;
  throw new ClusterError('unauthorized', `an export has all secrets, and ${caller.name} is limited to some devices`, {
    ran: false,
  });
}

const waitingChangesMax = 1000;

async function* watchKeys(
  { api, caller }: OperationRequest,
  root: string,
  afterRevision: number,
  cancel: CancelToken,
): AsyncIterable<Extract<RegistryEvent, { type: 'changes' }>> {
  const queue = new PushQueue<RegistryEvent>();
  const watch = api(registry)
    .watch(root, { afterRevision })
    .subscribe({
      next: (event) =>
        queue.size < waitingChangesMax
          ? queue.push(event)
          : queue.fail(new ClusterError('overflow', 'the client is too slow: try again with its last revision')),
      error: (error: unknown) => queue.fail(ClusterError.from(error, 'internal')),
      complete: () => queue.end(),
    });
  cancel.listen(() => queue.end());
  try {
    for await (const event of queue) {
      // Check at every event, because the permission may be revoked while the stream is open.
      caller.require('view', 'registry');
      if (event.type === 'snapshot') {
        throw new ClusterError('compacted', 'changes are missing: read /api/registry again');
      }
      const changes = event.changes.filter(({ path }) => !isSecret(path));
      if (changes.length > 0) yield { ...event, changes };
    }
  } finally {
    watch.unsubscribe();
  }
}

/**
 * True for keys that the general registry permissions must not expose: resources, which contain the passwords of
 * accounts and bridges, API tokens, the stored responses of idempotent calls, and the index of files. Each of these has
 * its own endpoints and permissions.
 */
function isSecret(path: string): boolean {
  return /^\/(?:resources|scalebus\/(?:tokens|idempotency)|scalebus-files)(?:\/|$)/.test(path);
}

function checkNotSecret(path: string): string {
  if (!isSecret(path)) return path;
  throw new ClusterError(
    'unauthorized',
    'the keys below /resources change only through /api/resources/apply, those below /scalebus/tokens through /api/tokens, those below /scalebus/idempotency through calls, and those below /scalebus-files through /api/files',
  );
}
