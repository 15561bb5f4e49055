import { normalizeTopic } from '../../core/topic.js';
import type { StreamInfo } from '../../state/streams/api.js';
import { askService, type ConsoleNode } from '../console-node.js';
import { jsonAnswer } from '../error-answer.js';
import type { Route } from '../route.js';
import { callOptions, limitField, optional, required } from '../route-input.js';
import { forward, type RouteParts, takeRows } from './route-parts.js';

const service = 'scalebus.stream-access';
const view = { method: 'GET', area: 'streams' } as const;
const change = { method: 'POST', area: 'streams' } as const;

/** The addresses of streams and their consumers. */
export function streamRoutes({ node }: RouteParts): readonly Route[] {
  return [
    {
      ...view,
      path: '/api/streams',
      summary: 'The streams of the cluster, with their size and consumers',
      run: forward(node, `${service}/list`),
    },
    { ...view, path: '/api/streams/{stream}', summary: 'One stream', run: forward(node, `${service}/info`) },
    {
      method: 'GET',
      area: 'own',
      path: '/api/streams/{stream}/events',
      summary: 'Recorded events and gaps. Needs the right follow for the stream',
      query: {
        from: optional('count', 'the first sequence; the oldest unless given'),
        last: optional('flag', 'the newest records'),
        limit: limitField,
      },
      run: async ({ request, input, caller }) => {
        const stream = input.text('stream');
        caller.require('follow', stream);
        const sequence = input.all['last'] === true ? await findLast(node, stream, input.limit) : input.count('from');
        const query = { stream, from: sequence === undefined ? 'start' : { sequence }, untilNow: true };
        return jsonAnswer(
          await takeRows(
            node.rpc.invokeStream(service, 'read', query, { timeoutMs: 10_000, ...callOptions(request) }),
            input.limit,
          ),
        );
      },
    },
    ...changeRoutes(node),
  ];
}

async function findLast(node: ConsoleNode, stream: string, count: number): Promise<number> {
  const { first = 1, next = 1 } = await askService<StreamInfo>(node, `${service}/info`, { stream }, {});
  return Math.max(first, next - count);
}

function changeRoutes(node: ConsoleNode): readonly Route[] {
  return [
    {
      ...change,
      path: '/api/streams/{stream}/define',
      summary: 'Defines a stream',
      body: { definition: required('value', 'topics, retention and the other fields of a stream') },
      run: forward(node, `${service}/define`),
    },
    {
      ...change,
      path: '/api/streams/{stream}/append',
      summary: 'Stores a value',
      body: {
        value: required('value', 'any value'),
        topic: optional('name', 'its topic; needs the right publish'),
        id: optional('text', 'a repeated id is stored once'),
      },
      run: forward(node, `${service}/append`, ({ input, caller }) => {
        if (input.text('topic') !== '') caller.require('publish', normalizeTopic(input.text('topic')));
        return input.all;
      }),
    },
    {
      ...change,
      path: '/api/streams/{stream}/remove',
      summary: 'Deletes a stream with its records',
      body: {},
      run: forward(node, `${service}/remove`),
    },
    {
      ...change,
      path: '/api/streams/{stream}/reset',
      summary: 'Sets the position of a consumer',
      body: {
        consumer: required('name', 'the consumer'),
        from: required('value', '"start", "new", { sequence } or { time }'),
      },
      run: forward(node, `${service}/reset`),
    },
  ];
}
