/**
 * The sandbox of a tenant's rules. A tenant is a customer who shares the cluster and must see nothing of others. Its
 * rules run the same code as the operator's, with wrapped dependencies: topics and names get the tenant's prefix
 * (`boiler` becomes the cluster name `tenant--acme.boiler`), requests reach only allowed servers, and services,
 * bridges, shared maps and the node's secrets are refused.
 */
import type { Access } from '../../../cluster/access/api.ts';
import {
  findOwnTopic,
  toClusterPatterns,
  toClusterTopic,
  toPublishedTopic,
  toTenantBus,
} from '../../../cluster/access/tenant-bus.ts';
import { ClusterError } from '../../../base/errors.ts';
import { toClusterName } from '../../../base/tenant-names.ts';
import type { RuleServices } from '../api/rule-services.ts';
import type { RuleRunnerDeps, RuleSinks } from '../runner-options.ts';
import { meterDeliveries } from '../quota/metered-deliveries.ts';
import { type LimitedRequest, tenantRequestsOf } from '../quota/tenant-requests.ts';
import type { RuleHost } from '../state/rule-host.ts';
import { repeatLimitMap } from '../steps/repeat-limit.ts';

/** The dependencies of the operator's rules on a node. */
type NodeDeps = RuleRunnerDeps & { readonly services: RuleServices; readonly host: RuleHost };

/**
 * Restricts the dependencies of a rule to one tenant. It lists each dependency explicitly, so that a new one is
 * unavailable to tenants until it is translated here.
 */
export function toTenantDeps(deps: NodeDeps, tenant: string, access: Pick<Access, 'findTenant'>): RuleRunnerDeps {
  const { bus, clock, logger, services, sinks, clusterData, host } = deps;
  return {
    bus: meterDeliveries(toTenantBus(bus, tenant), clock, tenant),
    clock,
    logger,
    services: toTenantServices(services, tenant, access, (request, send) =>
      tenantRequestsOf(clock).run(tenant, request, send),
    ),
    sinks: sinks && toTenantSinks(sinks, tenant),
    clusterData,
    host: { ...host, openMap: async () => refuse('read a shared map') },
  };
}

/**
 * Translates topics and names for the registry of sinks. A sink is a stream, rule or bridge that must accept a device's
 * report before the report is acknowledged. A rule passes its own name as a cluster name already, so `claim` and
 * `remove` leave it unchanged. `mayBeListed`, which checks whether a sink exists, gets the stream name that the tenant
 * has written in a step, so that name is translated.
 */
function toTenantSinks(sinks: RuleSinks, tenant: string): RuleSinks {
  return {
    // A sink registers for the topics that match `patterns`, and gets each such event through `take`.
    claim: ({ patterns, take, ...sink }) =>
      sinks.claim({
        ...sink,
        patterns: toClusterPatterns(tenant, patterns),
        // Tenants have no disk quota, so their rules get a backlog only when they are paused or full. The reports of a
        // stuck one are queued within the tenant's memory limit (`ruleMax`), and beyond it, the tenant's own devices
        // get backpressure.
        takesBacklog: undefined,
        take: (event) => {
          const topic = findOwnTopic(tenant, event.topic);
          return topic === undefined ? undefined : take?.({ ...event, topic });
        },
      }),
    remove: (kind, name) => sinks.remove(kind, name),
    keepOutput: (topic, value, options) => sinks.keepOutput(toPublishedTopic(tenant, topic), value, options),
    mayBeListed: (kind, name) => sinks.mayBeListed(kind, toClusterName(tenant, name)),
    // Timers do not stop for a stale list of sinks, because a tenant's rule rarely has a backlog.
    hasBacklog: (id) => sinks.hasBacklog(id) === true,
    findBacklog: (id) => {
      const backlog = sinks.findBacklog(id);
      return (
        backlog && {
          ...backlog,
          redeliver: (event) => backlog.redeliver({ ...event, topic: toClusterTopic(tenant, event.topic) }),
          overflow: (event) => backlog.overflow({ ...event, topic: toClusterTopic(tenant, event.topic) }),
        }
      );
    },
  };
}

type LimitRequest = <Result>(request: LimitedRequest, send: () => Promise<Result>) => Promise<Result>;

/**
 * Wraps the services with the restrictions of a tenant. `limit` queues the outgoing requests of the tenant's rules.
 * Receivers, which deliver alarms to people, pass no `limit`, so that an alarm never waits behind those requests.
 */
export function toTenantServices(
  services: RuleServices,
  tenant: string,
  access: Pick<Access, 'findTenant'>,
  limit: LimitRequest = (_request, send) => send(),
): RuleServices {
  const checkOrigin = (url: string): void => {
    if (isAllowedOrigin(access.findTenant(tenant)?.allowedOrigins ?? [], url)) return;
    refuse(`reach ${toOrigin(url) ?? 'this address'}, unless the operator adds it to allowedOrigins`);
  };
  const sendIfAllowed = async <Result>(
    url: string,
    wait: Omit<LimitedRequest, 'origin'>,
    send: () => Promise<Result>,
  ): Promise<Result> => {
    checkOrigin(url);
    return limit({ ...wait, origin: toOrigin(url) ?? '' }, async () => {
      // Check again, because the operator may disallow an origin while the request is queued.
      checkOrigin(url);
      return send();
    });
  };
  return {
    invoke: async () => refuse('call a service'),
    forward: async () => refuse('use a bridge'),
    readSecret: async () => refuse('read a variable or a file of a node'),
    command: ({ product, id }, ...commandArgs) =>
      services.command({ product: toClusterName(tenant, product), id }, ...commandArgs),
    locate: async ({ product, id }) => (await services.locate?.({ product: toClusterName(tenant, product), id })) ?? {},
    append: async (stream, event) =>
      services.append(toClusterName(tenant, stream), { ...event, topic: toClusterTopic(tenant, event.topic) }),
    // Shared maps are refused, except for the one in which `notify` steps record when they last sent a message. Its
    // keys begin with the cluster name of the rule, so tenants cannot see each other's.
    map: (name) => (name === repeatLimitMap ? services.map(name) : refuse('write a shared map')),
    fetch: async (request, cancel) => {
      // The header could select another virtual host on an allowed server.
      if ('host' in request.headers) refuse('set the header host');
      return sendIfAllowed(request.url, { timeoutMs: request.timeoutMs, cancel }, () =>
        services.fetch(request, cancel),
      );
    },
    sendMail: (mail, cancel) =>
      sendIfAllowed(mail.server, { timeoutMs: mail.timeoutMs, cancel }, () => services.sendMail(mail, cancel)),
    createId: () => services.createId(),
    get onStep() {
      return services.onStep;
    },
  };
}

/** True if the origin of a URL is among the `allowedOrigins` of a tenant. */
export function isAllowedOrigin(allowed: readonly string[], url: string): boolean {
  const origin = toOrigin(url);
  return origin !== undefined && allowed.some((one) => toOrigin(one) === origin);
}

function toOrigin(url: string): string | undefined {
  if (!URL.canParse(url)) return undefined;
  const { protocol, host } = new URL(url);
  return `${protocol}//${host.toLowerCase()}`;
}

function refuse(what: string): never {
  throw new ClusterError('unauthorized', `a rule or receiver of a tenant cannot ${what}`, { ran: false });
}
