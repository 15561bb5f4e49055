import { ClusterError } from '../../base/errors.js';
import { toClusterName } from '../../base/tenant-names.js';

/** How the method of an operation is called for a tenant. Every call of it passes here, over HTTP and from a command. */
export interface TenantCall<Input, Output> {
  /** The input with the names of the cluster. Nothing has checked `given`, and the result MUST name only things of the tenant. */
  input(given: Input, tenant: string): Input;
  /** The answer, or an item, with the tenant's own names and nothing of others. `undefined` leaves an item out. */
  output(answer: Output, tenant: string): Output | undefined;
  /** Only the node of the console is asked, because an older one would ignore a part of the input. */
  readonly isLocal?: true;
}

/** `by-view`: it has no method of its own, and uses only the bus, the methods of other operations, and what belongs to its caller. */
export type TenantRule<Input, Output> = 'by-view' | TenantCall<Input, Output>;

/** For an input or an answer that has no names. */
export function unchanged<Value>(value: Value): Value {
  return value;
}

/** The name in the cluster of a name that a tenant has given. Throws `invalid-options` unless it is a text. */
export function readName(tenant: string, given: unknown): string {
  if (typeof given === 'string') return toClusterName(tenant, given);
  throw new ClusterError('invalid-options', 'give each name as a string', { ran: false });
}

/** The error for what does not keep tenants apart. */
export function notForTenants(): ClusterError {
  return new ClusterError('unauthorized', 'the login of a tenant cannot do this: ask the operator of the cluster', {
    ran: false,
  });
}
