import type { ResourceCommit, ResourceInfo, ResourceRevision, ResourceSource } from '../../state/resources/api.js';
import { askService, type ConsoleNode } from '../console-node.js';
import { jsonAnswer } from '../error-answer.js';
import type { PlainAnswer } from '../http-message.js';
import type { Route, RouteCall } from '../route.js';
import { callOptions, limitField, optional, required } from '../route-input.js';
import { forward, type RouteParts, takeRows } from './route-parts.js';
import { commitToSubject } from '../../host/audit-log.js';

const view = { method: 'GET', area: 'resources' } as const;
const change = { method: 'POST', area: 'resources' } as const;
const filter = optional('name', 'kind, or kind/name');
const documents = { text: required('text', 'YAML with one or more documents') };

/** The addresses of resources. */
export function resourceRoutes({ node }: RouteParts): readonly Route[] {
  const read = <T>(method: string, { request, input }: RouteCall): Promise<readonly T[]> =>
    askService(node, `scalebus.resources/${method}`, input.all, callOptions(request));
  return [
    {
      ...view,
      path: '/api/resources',
      summary: 'The resources, without keys and passwords',
      query: { filter, after: optional('name', 'the last id of the page before'), limit: limitField },
      run: async (call) => {
        const rest = (await read<ResourceInfo>('get', call)).filter(({ id }) => id > call.input.text('after'));
        return jsonAnswer(
          await takeRows(
            rest.toSorted((left, right) => (left.id < right.id ? -1 : 1)),
            call.input.limit,
          ),
        );
      },
    },
    {
      ...view,
      path: '/api/resources/status',
      summary: 'What each node has applied',
      query: { revision: optional('count', 'waits for this revision, and lists only resources that are not ready') },
      run: forward(node, 'scalebus.resources/status'),
    },
    {
      ...view,
      path: '/api/resources/history',
      summary: 'The commits, the newest first',
      query: { filter, limit: limitField },
      run: async (call) =>
        jsonAnswer(await takeRows((await read<ResourceRevision>('history', call)).toReversed(), call.input.limit)),
    },
    {
      ...change,
      path: '/api/resources/diff',
      summary: 'Checks documents and says what they would change',
      isTrial: true,
      body: documents,
      run: forward(node, 'scalebus.resources/diff', toSources),
    },
    {
      ...change,
      path: '/api/resources/apply',
      summary: 'Writes documents as one commit',
      body: documents,
      run: (call) => commit(node, 'apply', toSources(call), call),
    },
    {
      ...change,
      path: '/api/resources/rollback',
      summary: 'Restores the resources of a revision',
      body: { filter, revision: optional('count', 'the one before the last change unless given') },
      run: (call) => commit(node, 'rollback', call.input.all, call),
    },
    {
      ...change,
      path: '/api/resources/delete',
      summary: 'Deletes resources',
      body: { ids: required('names', 'each as kind/name') },
      run: (call) => commit(node, 'delete', call.input.names('ids'), call),
    },
  ];
}

/** The documents of a request. The history shows the name of the file, so it names the user. */
export function toSources({ input, caller }: RouteCall): readonly ResourceSource[] {
  return [{ file: `console (${caller.name})`, text: input.text('text') }];
}

/** Changes resources, and tells the audit log which ones. */
export async function commit(
  node: ConsoleNode,
  method: string,
  given: unknown,
  { input }: RouteCall,
): Promise<PlainAnswer> {
  // It is not cancelled with its request, so that the audit log gets the result.
  const done = await askService<ResourceCommit>(node, `scalebus.resources/${method}`, given, { timeoutMs: 30_000 });
  input.subjects.splice(0, input.subjects.length, commitToSubject(done));
  return jsonAnswer(done);
}
