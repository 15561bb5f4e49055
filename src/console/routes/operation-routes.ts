import { ClusterError } from '../../core/errors.js';
import { checkWord } from '../../core/option-checks.js';
import { askService, type ConsoleNode, nodesOf } from '../console-node.js';
import { jsonAnswer } from '../error-answer.js';
import type { PlainAnswer } from '../http-message.js';
import type { Route, RouteCall } from '../route.js';
import { callOptions, optional, required } from '../route-input.js';
import type { RouteParts } from './route-parts.js';

const service = 'scalebus.operations';
const change = { method: 'POST', area: 'cluster' } as const;
const load = {
  kind: required('name', 'events or calls'),
  node: optional('name', 'the node that sends; this one unless given'),
  to: required('name', 'the node that receives'),
  durationMs: optional('count', 'up to 60000; 3000 unless given'),
  bytes: optional('count', 'size of a message; 100 unless given'),
  inFlight: optional('count', 'messages on their way at once; 256 unless given'),
};

/** The addresses that check, measure and drain nodes. They take names of members, and never an address. */
export function operationRoutes({ node }: RouteParts): readonly Route[] {
  const ask = async (method: string, given: unknown, waitMs: number, call: RouteCall): Promise<PlainAnswer> => {
    const options = callOptions(call.request, requireNode(node, call.input.text('node') || node.name));
    return jsonAnswer(
      await askService(node, `${service}/${method}`, given, { timeoutMs: waitMs + 10_000, ...options }),
    );
  };
  return [
    {
      method: 'GET',
      area: 'cluster',
      path: '/api/doctor',
      summary: 'Checks the machine, the clock and the copies of a running node, and says what to do',
      query: { node: optional('name', 'this one unless given') },
      run: (call) => ask('examine', undefined, 0, call),
    },
    {
      ...change,
      path: '/api/drain',
      summary: 'Waits until the cluster can do without a node. It answers when the node begins to hand over and stop',
      body: {
        node: required('name', 'the node'),
        waitMs: optional('count', 'longest wait for complete copies; 30000 unless given. With 0 they are not checked'),
      },
      run: (call) => {
        requireNode(node, call.input.text('node'));
        const waitMs = call.input.count('waitMs') ?? 30_000;
        return ask('drain', { waitMs }, waitMs, call);
      },
    },
    {
      ...change,
      path: '/api/bench',
      summary: 'Measures events or calls between two nodes. It takes a whole core of both',
      body: load,
      run: (call) => {
        checkWord('kind', call.input.text('kind'), new Set(['events', 'calls']));
        requireNode(node, call.input.text('to'));
        const given = { durationMs: 3000, bytes: 100, inFlight: 256, ...call.input.all };
        return ask('sendLoad', given, 2 * given.durationMs, call);
      },
    },
  ];
}

/** The addresses of the voters of the embedded registry. */
export function voterRoutes({ node }: RouteParts): readonly Route[] {
  // A change is not cancelled with its request, so that the audit log gets the result.
  const ask = async (method: string, given?: string): Promise<PlainAnswer> =>
    jsonAnswer(await askService(node, `${service}/${method}`, given, { node: node.name, timeoutMs: 35_000 }));
  return [
    {
      method: 'GET',
      area: 'registry',
      path: '/api/registry/voters',
      summary: 'What each voter does. It needs no majority',
      run: () => ask('voters'),
    },
    {
      method: 'POST',
      area: 'registry',
      path: '/api/registry/voters/add',
      summary: 'Makes a member with a data folder a voter',
      body: { node: required('name', 'the name of the member') },
      run: ({ input }) => ask('addVoter', input.text('node')),
    },
    {
      method: 'POST',
      area: 'registry',
      path: '/api/registry/voters/remove',
      summary: 'Removes a voter. Its node keeps running',
      body: { address: required('name', 'its address in the list of voters') },
      run: ({ input }) => ask('removeVoter', input.text('address')),
    },
  ];
}

function requireNode(own: ConsoleNode, name: string): string {
  if (nodesOf(own, service).includes(name)) return name;
  const text = `there is no running node ${JSON.stringify(name.slice(0, 200))}, or its release is too old; see /api/members`;
  throw new ClusterError('not-found', text, { ran: false });
}
