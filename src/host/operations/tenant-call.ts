import { ClusterError } from '../../base/errors.ts';
import { toClusterName } from '../../base/tenant-names.ts';

/**
 * Translates the input and output of an operation's RPC method for a tenant. A tenant sees only its own objects, under
 * short names, whereas their cluster names carry the tenant's prefix. Every tenant call goes through this translation,
 * over HTTP and from a command.
 */
export interface TenantCall<Input, Output> {
  /**
   * Translates the names in the input to cluster names. `request` is unvalidated, and the result MUST refer only to the
   * tenant's own objects.
   */
  input(request: Input, tenant: string): Input;
  /**
   * Translates a result or stream item to the tenant's names, and removes the data of others. `undefined` drops an
   * item.
   */
  output(result: Output, tenant: string): Output | undefined;
}

/**
 * How an operation isolates tenants. An operation with an RPC method of its own gives a `TenantCall`.
 *
 * Any other operation gives `by-view`. For a tenant's request, its handler gets a view of the node in which the bus and
 * the methods of other operations already translate all names. The handler must use only that view and the caller's own
 * data, and then needs no translation of its own.
 */
export type TenantRule<Input, Output> = 'by-view' | TenantCall<Input, Output>;

/** The identity translation, for an input or a result that contains no names. */
export function unchanged<Value>(value: Value): Value {
  return value;
}

/** Converts a name given by a tenant to its cluster name. Throws `invalid-options` unless it is a string. */
export function readName(tenant: string, name: unknown): string {
  if (typeof name === 'string') return toClusterName(tenant, name);
  throw new ClusterError('invalid-options', 'give each name as a string', { ran: false });
}

/** Creates the error for an operation that does not isolate tenants. */
export function notForTenants(): ClusterError {
  return new ClusterError('unauthorized', 'the login of a tenant cannot do this: ask the operator of the cluster', {
    ran: false,
  });
}
