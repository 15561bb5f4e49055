import { readField } from '../../core/errors.js';
import { toJson } from '../../core/plain-json.js';
import type { ResourceDifference } from '../../state/resources/api.js';
import { askService, type ConsoleNode, requireService } from '../console-node.js';
import { jsonAnswer } from '../error-answer.js';
import type { LiveAnswer } from '../http-message.js';
import { toMessage } from '../live-feed.js';
import type { Route, RouteCall } from '../route.js';
import { callOptions, limitField, optional, required } from '../route-input.js';
import { commit, toSources } from './resource-routes.js';
import { forward, type RouteParts } from './route-parts.js';

const service = 'scalebus.rules';
const view = { method: 'GET', area: 'rules' } as const;
const name = required('name', 'the rule');
const text = required('text', 'YAML with one or more rules');
const change = { method: 'POST', area: 'rules', body: { text } } as const;
const trial = { ...change, isTrial: true };
const trialBody = {
  text,
  events: required('value', 'a list of { topic, value, atMs }'),
  waitMs: optional('count', 'time that passes after the last event'),
  answers: optional('value', 'the results of named steps'),
};

/** The addresses that show rules. */
export function ruleRoutes({ node }: RouteParts): readonly Route[] {
  const ask =
    (method: string): Route['run'] =>
    async ({ request, input, caller }) => {
      const answer = await askService(node, `${service}/${method}`, input.all, callOptions(request));
      return jsonAnswer(caller.allows('manage', 'rules') ? answer : JSON.parse(toJson(answer), hideDetails));
    };
  return [
    {
      ...view,
      path: '/api/rules',
      summary: 'The rules with their counters',
      query: { after: optional('name', 'next of the page before'), limit: limitField },
      run: ask('list'),
    },
    {
      ...view,
      path: '/api/rules/info',
      summary: 'One rule with its flow. Text, state and events need the right manage',
      query: { name, key: optional('name', 'also what the rule remembers of this key') },
      run: ask('info'),
    },
    {
      ...view,
      path: '/api/rules/live',
      summary: 'What a rule does, as server-sent events. Needs the right manage',
      events: 'The events `activity`, `left-out` and `failed`',
      query: { name },
      run: (call) => followRule(node, call),
    },
  ];
}

/** The addresses that try and change rules. */
export function ruleChangeRoutes({ node }: RouteParts): readonly Route[] {
  return [
    {
      ...trial,
      path: '/api/rules/check',
      summary: 'The mistakes of a text, or its flow',
      run: forward(node, `${service}/check`),
    },
    {
      ...trial,
      path: '/api/rules/try',
      summary: 'Runs rules on given events, and sends nothing',
      body: trialBody,
      run: forward(node, `${service}/try`),
    },
    {
      ...trial,
      path: '/api/rules/diff',
      summary: 'Says what a text would change',
      run: async (call) => jsonAnswer(await diffRules(node, call)),
    },
    {
      ...change,
      path: '/api/rules/apply',
      summary: 'Writes resources of the kind rule',
      run: async (call) => {
        await diffRules(node, call);
        return commit(node, 'apply', toSources(call), call);
      },
    },
    {
      ...change,
      path: '/api/rules/pause',
      summary: 'Pauses a rule on all nodes, or resumes it',
      body: { name, paused: required('flag', 'false resumes') },
      run: forward(node, `${service}/pause`, ({ input }) => {
        input.subjects.push(input.all['paused'] === true ? 'paused' : 'resumed');
        return input.all;
      }),
    },
  ];
}

/** The right for rules must not open other resources, such as accounts. */
async function diffRules(node: ConsoleNode, call: RouteCall): Promise<readonly ResourceDifference[]> {
  const changes = await askService<readonly ResourceDifference[]>(
    node,
    'scalebus.resources/diff',
    toSources(call),
    callOptions(call.request),
  );
  if (changes.some(({ id }) => !id.startsWith('rule/'))) call.caller.require('manage', 'resources');
  return changes;
}

const openKinds: ReadonlySet<unknown> = new Set(['from', 'where', 'key', 'everyMs', 'window', 'alarm', 'to']);

/** The text of a rule and of its actions may hold passwords. Its state and its last event hold values of topics. */
function hideDetails(this: unknown, field: string, value: unknown): unknown {
  if (field === 'event' || field === 'state') return undefined;
  return field === 'text' && !openKinds.has(readField(this, 'kind')) ? '' : value;
}

function followRule(node: ConsoleNode, { input, caller }: RouteCall): LiveAnswer {
  caller.require('manage', 'rules');
  requireService(node, service);
  return {
    run: async (send, cancel) => {
      let count = 0;
      for await (const activity of node.rpc.invokeStream(service, 'tap', input.all, { cancel })) {
        caller.require('manage', 'rules');
        if (count > 0 && send(toMessage('left-out', { count }))) count = 0;
        if (!send(toMessage('activity', activity))) count += 1;
      }
    },
  };
}
