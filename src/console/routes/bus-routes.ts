import { ClusterError } from '../../core/errors.js';
import { normalizeTopic, parsePattern } from '../../core/topic.js';
import { describeEvents } from '../clients/async-api.js';
import { allowCall, callToAnswer } from '../clients/service-calls.js';
import { jsonAnswer } from '../error-answer.js';
import type { LiveAnswer } from '../http-message.js';
import { LiveFeed } from '../live-feed.js';
import type { Route, RouteCall } from '../route.js';
import { callOptions, optional, readJson, required } from '../route-input.js';
import type { RouteParts } from './route-parts.js';
import { itemEvents, itemsAnswer } from '../items-answer.js';

const event = { topic: required('name', 'a topic without wildcards'), value: optional('value', 'any value') };
const timeoutMs = optional('count', 'milliseconds until it fails; 10000 unless given');

/** The addresses that subscribe, publish, ask and call. */
export function busRoutes(parts: RouteParts): readonly Route[] {
  const { node } = parts;
  return [
    {
      method: 'GET',
      path: '/api/live',
      area: 'own',
      summary: 'Events as they are published, and the state of all nodes, as server-sent events',
      events: 'The events `event`, `sample`, `left-out` and `failed`',
      query: {
        topic: optional('names', 'patterns of topics'),
        search: optional('text', 'only events whose JSON contains this text'),
        sample: optional('flag', 'also the state of all nodes, about once a second'),
        limit: optional('count', 'most events a second; the others are counted'),
      },
      run: (call) => openFeed(parts, call),
    },
    {
      method: 'POST',
      path: '/api/publish',
      area: 'own',
      summary: 'Publishes an event, and says who gets it',
      body: {
        ...event,
        headers: optional('value', 'texts that travel with it'),
        key: optional('text', 'events of one key stay in order'),
      },
      run: ({ input, caller }) => {
        const { topic, value, ...options } = input.all;
        caller.require('publish', normalizeTopic(String(topic)));
        return jsonAnswer(node.bus.publish(String(topic), value, options));
      },
    },
    ...requestRoutes(parts),
    {
      method: 'POST',
      path: '/api/services/{service}/{method}',
      area: 'own',
      summary: 'Calls a method of a service. The body is its input',
      query: { node: optional('name', 'the node that is called; any unless given'), timeoutMs },
      run: ({ request, input, caller }) => {
        const options = callOptions(request, input.text('node'));
        const call = {
          service: input.text('service'),
          method: input.text('method'),
          input: readJson(request),
          options,
        };
        return callToAnswer(allowCall(node, caller, call), parts.clock);
      },
    },
    {
      method: 'GET',
      path: '/api/asyncapi.json',
      area: 'own',
      summary: 'The events that programs have defined, as an AsyncAPI document',
      run: async ({ caller }) => jsonAnswer(describeEvents(await parts.schemas.read(), caller)),
    },
  ];
}

function openFeed({ node, clock, sample }: RouteParts, { input, caller }: RouteCall): LiveAnswer {
  const topics = input.names('topic');
  const wanted = {
    topics,
    search: input.text('search'),
    sample: input.all['sample'] === true,
    eventsPerSecond: input.count('limit') ?? Number.POSITIVE_INFINITY,
    caller,
  };
  if (topics.length === 0 && !wanted.sample) throw new ClusterError('invalid-options', 'give topic, sample, or both');
  if (wanted.sample) caller.require('view', 'cluster');
  for (const pattern of topics) {
    parsePattern(pattern);
    // With wildcards, the caller gets the events that it may see.
    if (!/[*{,]/.test(pattern) || !caller.hasAny('subscribe')) caller.require('subscribe', pattern);
  }
  return { run: (send, end) => new LiveFeed({ bus: node.bus, clock, sample }, wanted, send).run(end) };
}

function requestRoutes({ node, clock }: RouteParts): readonly Route[] {
  return [
    {
      method: 'POST',
      path: '/api/request',
      area: 'own',
      summary: 'Sends a request, and returns the first answer',
      body: { ...event, timeoutMs },
      run: async ({ request, input, caller }) => {
        caller.require('request', normalizeTopic(input.text('topic')));
        const options = { timeoutMs: (input.count('timeoutMs') ?? 10_000) + 1000, ...callOptions(request, node.name) };
        return jsonAnswer(await node.rpc.invoke('scalebus.node', 'request', input.all, options));
      },
    },
    {
      method: 'POST',
      path: '/api/request-all',
      area: 'own',
      summary: 'Sends a request, and gives every answer',
      events: itemEvents,
      body: { ...event, timeoutMs },
      run: ({ input, caller }) => {
        caller.require('request', normalizeTopic(input.text('topic')));
        return itemsAnswer(clock, (cancel) =>
          node.rpc.invokeStream('scalebus.node', 'requestMany', input.all, { node: node.name, cancel }),
        );
      },
    },
  ];
}
