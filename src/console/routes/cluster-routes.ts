import type { AuditEntry } from '../../host/audit-log.js';
import { askEach, askService } from '../console-node.js';
import { jsonAnswer } from '../error-answer.js';
import { explainReceivers } from '../explain-receivers.js';
import type { Route } from '../route.js';
import { callOptions, limitField, optional, required } from '../route-input.js';
import type { RouteParts } from './route-parts.js';

const atNode = { node: optional('name', 'the node that is asked; this one unless given') };
const aboutTopic = {
  topic: required('name', 'a topic without wildcards'),
  node: optional('name', 'the node that would publish it; this one unless given'),
};
const view = { method: 'GET', area: 'cluster' } as const;

/** The addresses that show nodes, links and topics. */
export function clusterRoutes({ node, sample }: RouteParts): readonly Route[] {
  const ask =
    (method: string, more: object = {}): Route['run'] =>
    async ({ request, input }) =>
      jsonAnswer(
        await askService(
          node,
          `scalebus.node/${method}`,
          { ...input.all, ...more },
          callOptions(request, input.text('node') || node.name),
        ),
      );
  return [
    {
      ...view,
      path: '/api/overview',
      summary: 'All nodes with their counters, and the members as each of them sees them',
      run: async () => jsonAnswer(await sample.read()),
    },
    {
      ...view,
      path: '/api/members',
      summary: 'The members of the cluster, as one node sees them',
      query: atNode,
      run: ask('members'),
    },
    {
      ...view,
      path: '/api/stats',
      summary: 'The totals of one node, and its 100 busiest links, subscriptions and topics',
      query: atNode,
      run: ask('stats', { rowsMax: 100 }),
    },
    {
      ...view,
      path: '/api/services',
      summary: 'The services of the cluster, with their nodes and methods',
      run: () => jsonAnswer(node.rpc.instances()),
    },
    {
      ...view,
      path: '/api/explain',
      summary: 'Where one node would send an event on a topic',
      query: aboutTopic,
      run: ask('explain'),
    },
    {
      ...view,
      path: '/api/receivers',
      summary: 'The subscriptions of all nodes that would get an event, and why similar ones would not',
      query: aboutTopic,
      run: async ({ request, input }) =>
        jsonAnswer(
          await explainReceivers(node, input.text('topic'), input.text('node') || node.name, callOptions(request)),
        ),
    },
  ];
}

/** The address of the audit log. */
export function auditRoutes({ node }: RouteParts): readonly Route[] {
  return [
    {
      method: 'GET',
      path: '/api/audit',
      area: 'audit',
      summary: 'The newest changes and logins at all nodes',
      query: { search: optional('text', 'a part of user, action, subject or result'), limit: limitField },
      run: async ({ request, input }) => {
        const { limit } = input;
        const query = { search: input.text('search'), limit: limit + 1 };
        const { answers, missing } = await askEach<readonly AuditEntry[]>(
          node,
          'scalebus.node/audit',
          query,
          callOptions(request),
        );
        const rows = answers.flatMap(({ answer }) => answer).toSorted((left, right) => right.atMs - left.atMs);
        return jsonAnswer({ rows: rows.slice(0, limit), hasMore: rows.length > limit, missing });
      },
    },
  ];
}
