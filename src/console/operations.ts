/**
 * The HTTP endpoints that the console, the web server of a node, declares itself. All others come from the features. In
 * each declaration:
 * - `right` is the required permission. `every-login` admits any authenticated user.
 * - `handleHttp` is the handler.
 * - `tenants: 'by-view'` opens the endpoint to the users of tenants, whose handler gets a view of the node that is
 *   restricted to their tenant.
 * - `audit` lists the inputs that go into the audit log.
 * - `commands` are the equivalent CLI commands, and `differs` says how the endpoint differs from them.
 */
import { limitPatterns, weighPatterns } from '../cluster/access/pattern-size.ts';
import type { BusEvent } from '../cluster/bus/api.ts';
import { isKeyRefusal } from '../cluster/rpc/idempotency-key.ts';
import { retriedByCaller } from '../cluster/rpc/machine/retry-policy.ts';
import { boolean, duration, fields } from '../config/kinds.ts';
import { ClusterError } from '../base/errors.ts';
import { waitMaxMs } from '../base/limits.ts';
import { names, optional, required, nonNegativeInteger } from '../host/operations/inputs.ts';
import { Live, liveItems } from '../host/operations/live.ts';
import { defineOperation } from '../host/operations/operation.ts';
import type { PermissionHolder } from '../host/operations/operation-request.ts';
import { describeEvents } from './clients/async-api.ts';
import { allowCall } from './clients/service-calls.ts';
import { toColumns } from './fleet/fleet-day.ts';
import { figuresOf, pickFigures } from './fleet/fleet-figures.ts';
import type { ConsoleOperationRequest } from './own-request.ts';
import { relayCall } from './relay-call.ts';
import { tokenOperations } from './access/token-operations.ts';
import { LiveFeed } from './live-feed.ts';

/**
 * Requires the `view` permission for at least one area. A login is not enough, because devices have logins too and each
 * request queries the nodes.
 */
function requireSomeView(_input: unknown, caller: PermissionHolder): void {
  if (!caller.principal.hasAny('view')) caller.require('view', 'cluster');
}

/** The endpoints that need the state of a console. */
export const operations = [
  defineOperation({
    summary: 'show all nodes with their counters, and the members as each of them sees them',
    http: 'GET /api/overview',
    right: ['view', 'cluster'],
    handleHttp: (_input, { sample }: ConsoleOperationRequest) => sample.read(),
  }),
  defineOperation({
    summary: 'summarize devices, connections, reports per second, alarms and backlogs, for the areas that you may view',
    http: 'GET /api/fleet',
    right: requireSomeView,
    handleHttp: async (_input, { fleet, caller }: ConsoleOperationRequest) =>
      pickFigures(await fleet.readCurrent(), figuresOf(caller)),
  }),
  defineOperation({
    summary: 'get the same summary for each minute of the last 24 hours',
    http: 'GET /api/fleet/day',
    right: requireSomeView,
    handleHttp: async (_input, { fleet, caller, clock }: ConsoleOperationRequest) =>
      toColumns(await fleet.readDay(), figuresOf(caller), clock.wallMs()),
  }),
  defineOperation({
    summary: 'stream events as they are published, and the state of all nodes',
    input: fields({
      topic: optional('patterns of topics', names),
      search: optional('only events whose JSON contains this text'),
      sample: optional('also the state of all nodes, about once a second', boolean()),
      limit: optional('maximum number of events per second; the others are counted', nonNegativeInteger),
    }),
    http: 'GET /api/live',
    tenants: 'by-view',
    events: 'The events `event`, `sample`, `left-out` and `failed`',
    right: ({ topic: topics = [], sample = false }, caller) => {
      if (sample) caller.require('view', 'cluster');
      limitPatterns(topics);
      for (const pattern of topics) caller.principal.requirePattern(pattern);
    },
    handleHttp: (
      { topic: topics = [], search = '', sample = false, limit = Infinity },
      request: ConsoleOperationRequest,
    ) => {
      const { node, caller } = request;
      if (topics.length === 0 && !sample) throw new ClusterError('invalid-options', 'give topic, sample, or both');
      // Charge the memory of the patterns to the caller while the response is open.
      request.chargeMemory(weighPatterns(topics));
      const feedRequest = { topics, search, sample, eventsPerSecond: limit, caller };
      return new Live<Omit<BusEvent, 'captures'> & { atMs: number }>((send, end) =>
        new LiveFeed({ ...request, bus: node.bus }, feedRequest, send).run(end),
      );
    },
    commands: ['sub', 'tap'],
    differs: 'no groups',
  }),
  defineOperation({
    summary: 'call a method of a service; the body is its input',
    input: fields({
      service: required('the service'),
      method: required('the method'),
      node: optional('the node that is called; any by default'),
      version: optional('the version of the contract that the input is written for; any by default'),
      timeoutMs: optional('time until it fails; 10s by default', duration()),
    }),
    http: 'POST /api/services/{service}/{method}',
    takesKey: true,
    takesAnyBody: true,
    right: ({ service }, caller) => caller.require('call', service),
    audit: ['node'],
    handleHttp: ({ service, method, ...routing }, request: ConsoleOperationRequest): unknown => {
      const { node, caller, clock, options, holdItems, body, key, trace } = request;
      const call = allowCall(node, caller, {
        service,
        method,
        options: {
          ...options(),
          ...routing,
          holdItems,
          ...(trace && { headers: trace }),
          ...(key && { idempotencyKey: key.text }),
          ...(key?.isOptional === true && { [retriedByCaller]: isKeyRefusal }),
        },
        input: body(),
      });
      return call.isStream ? liveItems(clock, (cancel) => call.items(cancel)) : call.once();
    },
    commands: ['call'],
    differs: 'not the built-in services',
  }),
  defineOperation({
    summary: 'describe the events that programs have defined, as an AsyncAPI document',
    http: 'GET /api/asyncapi.json',
    right: 'every-login',
    handleHttp: async (_input, { schemas, caller }: ConsoleOperationRequest) =>
      describeEvents(await schemas.read(), caller),
  }),
  ...tokenOperations,
  defineOperation({
    summary: 'change the password of your own account, which ends its sessions and tokens',
    input: fields({ old: required('the password until now'), password: required('the new one') }),
    http: 'POST /api/password',
    tenants: 'by-view',
    right: 'every-login',
    handleHttp: ({ old, password }, { changePassword }: ConsoleOperationRequest) => changePassword(old, password),
    commands: ['password'],
  }),
  defineOperation({
    summary: 'run one command line call, with the permission of its operation; programs use the other endpoints',
    input: fields({
      service: required('the service'),
      method: required('the method'),
      input: required('its input in the codec of the cluster, as Base64'),
      node: optional('the node that is called; any by default'),
      timeoutMs: optional('time until it fails', duration({ min: 0, max: waitMaxMs })),
      isStream: optional('the response is server-sent events', boolean()),
    }),
    http: 'POST /api/relay',
    tenants: 'by-view',
    right: 'every-login',
    audit: false,
    handleHttp: (call, request: ConsoleOperationRequest): unknown => relayCall(call, request),
  }),
];
