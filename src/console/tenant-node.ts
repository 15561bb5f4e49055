import { toTenantBus } from '../cluster/access/tenant-bus.ts';
import type { InvokeOptions, RpcApi } from '../cluster/rpc/api.ts';
import { ClusterError, withoutCode } from '../base/errors.ts';
import { toJson } from '../base/plain-json.ts';
import { stripTenantPrefixes } from '../base/tenant-names.ts';
import type { Operation } from '../host/operations/operation.ts';
import { notForTenants, type TenantCall } from '../host/operations/tenant-call.ts';
import type { ConsoleNode } from './console-node.ts';

/**
 * Isolates the HTTP requests of a tenant's user: returns the node as their handlers see it. Its bus has only the
 * tenant's topics. It can call only methods whose operation declares a `TenantCall`, which translates the tenant's own
 * names in the input to cluster-wide names, and the output back.
 */
export function toTenantNode(node: ConsoleNode, tenant: string, operations: readonly Operation[]): ConsoleNode {
  const { name, state, startup, cluster } = node;
  const rpc = toTenantRpc(node, tenant, operations);
  return { name, state, startup, cluster, bus: toTenantBus(node.bus, tenant), rpc, members: () => [] };
}

function toTenantRpc({ rpc }: ConsoleNode, tenant: string, operations: readonly Operation[]): RpcApi {
  const findRule = (service: string, method: string): TenantCall<unknown, unknown> => {
    const rule = operations.find(({ wire }) => wire?.service.name === service && wire.name === method)?.tenants;
    if (typeof rule !== 'object') throw notForTenants();
    return rule;
  };
  const allowed = {
    outsiderErrors: rpc.outsiderErrors,
    instances: (service: string) => rpc.instances(service),
    async invoke(service: string, method: string, input: unknown, options?: InvokeOptions): Promise<unknown> {
      try {
        const rule = findRule(service, method);
        return rule.output(await rpc.invoke(service, method, rule.input(input, tenant), options), tenant);
      } catch (error) {
        throw toTenantError(tenant, error);
      }
    },
    async *invokeStream(
      service: string,
      method: string,
      input: unknown,
      options?: InvokeOptions,
    ): AsyncIterable<unknown> {
      try {
        const rule = findRule(service, method);
        for await (const item of rpc.invokeStream(service, method, rule.input(input, tenant), options)) {
          const translated = rule.output(item, tenant);
          // The translation returns `undefined` for an item that the tenant must not see.
          if (translated !== undefined) yield translated;
        }
      } catch (error) {
        throw toTenantError(tenant, error);
      }
    },
  };
  // Deny by default, so that a method added to `RpcApi` later is also closed to tenants.
  return new Proxy(rpc, {
    get: (_rpc, key) => {
      if (!Object.hasOwn(allowed, key)) throw notForTenants();
      return Reflect.get(allowed, key);
    },
  });
}

/**
 * Converts an error to the tenant's own names. The default code is `invalid-value`, because a translation throws a
 * `TypeError` for a malformed input.
 */
function toTenantError(tenant: string, error: unknown): ClusterError {
  const { code, message, details, ran, cause } = ClusterError.from(error, 'invalid-value');
  return new ClusterError(code, stripTenantPrefixes(tenant, withoutCode(message)), {
    // The cause shows whether the error is unexpected.
    cause,
    ...(details !== undefined && { details: JSON.parse(stripTenantPrefixes(tenant, toJson(details))) }),
    ...(ran !== undefined && { ran }),
  });
}
