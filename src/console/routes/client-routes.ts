import { readField } from '../../core/errors.js';
import { topicSegment } from '../../core/topic.js';
import { requireService } from '../console-node.js';
import { jsonAnswer } from '../error-answer.js';
import type { Route, RouteCall } from '../route.js';
import { callOptions, limitField, optional, required } from '../route-input.js';
import { forward, type RouteParts, takeRows } from './route-parts.js';

const service = 'scalebus.mqtt';
const view = { method: 'GET', area: 'clients' } as const;
const change = { method: 'POST', area: 'clients' } as const;
const client = { clientId: required('name', 'the id of the client') };
const target = {
  by: required('name', 'client, user, address, client-pattern or user-pattern'),
  value: required('name', 'what is refused'),
};
const clientIdOf = ({ input }: RouteCall): string => input.text('clientId');

/** The addresses of MQTT sessions and retained messages. */
export function clientRoutes({ node }: RouteParts): readonly Route[] {
  const read = (method: string, text: string, { request, input }: RouteCall): AsyncIterable<unknown> => {
    requireService(node, service);
    const after = input.text('after');
    return node.rpc.invokeStream(service, method, after === '' ? text : [text, after], {
      timeoutMs: 30_000,
      ...callOptions(request),
    });
  };
  return [
    {
      ...view,
      path: '/api/clients',
      summary: 'MQTT sessions',
      query: {
        clientId: optional('name', 'only this client'),
        after: optional('name', 'the last client id of the page before'),
        limit: limitField,
      },
      run: async (call) => jsonAnswer(await takeRows(read('clients', clientIdOf(call), call), call.input.limit)),
    },
    {
      ...change,
      path: '/api/clients/kick',
      summary: 'Disconnects a client',
      body: client,
      run: forward(node, `${service}/kick`, clientIdOf),
    },
    {
      ...change,
      path: '/api/clients/end-session',
      summary: 'Disconnects a client and deletes its session',
      body: client,
      run: forward(node, `${service}/endSession`, clientIdOf),
    },
    {
      ...view,
      path: '/api/retained',
      summary: 'Retained messages',
      query: {
        filter: optional('name', 'an MQTT filter; # unless given'),
        after: optional('name', 'the last topic of the page before'),
        limit: limitField,
      },
      run: async (call) =>
        jsonAnswer(
          await takeRows(
            hidePayloads(read('retained', call.input.text('filter') || '#', call), call),
            call.input.limit,
          ),
        ),
    },
    {
      ...change,
      path: '/api/retained/remove',
      summary: 'Deletes retained messages',
      body: { filter: required('name', 'an MQTT filter') },
      run: async (call) => {
        let removed = 0;
        for await (const count of read('removeRetained', call.input.text('filter'), call)) removed += Number(count);
        return jsonAnswer({ removed });
      },
    },
  ];
}

/** The addresses of the deny list. */
export function denyRoutes({ node }: RouteParts): readonly Route[] {
  return [
    { ...view, path: '/api/clients/denied', summary: 'The deny list', run: forward(node, 'scalebus.mqtt-deny/list') },
    {
      ...change,
      path: '/api/clients/deny',
      summary: 'Disconnects clients and refuses them on all nodes',
      body: {
        ...target,
        untilMs: optional('count', 'the end, in milliseconds since 1970'),
        reason: optional('text', 'a note for the list'),
      },
      run: forward(node, 'scalebus.mqtt-deny/deny'),
    },
    {
      ...change,
      path: '/api/clients/allow',
      summary: 'Removes an entry of the deny list',
      body: target,
      run: forward(node, 'scalebus.mqtt-deny/allow'),
    },
  ];
}

/** A payload needs the right to subscribe to its topic. */
async function* hidePayloads(messages: AsyncIterable<unknown>, { caller }: RouteCall): AsyncIterable<unknown> {
  for await (const message of messages) {
    const topic = String(readField(message, 'topic'));
    const busTopic = `/mqtt/${topic.split('/').map(topicSegment).join('/')}`;
    yield caller.allows('subscribe', busTopic) ? message : { topic, qos: readField(message, 'qos') };
  }
}
