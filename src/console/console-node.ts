import { ClusterError, errorText } from '../core/errors.js';
import type { BusApi } from '../cluster/bus/api.js';
import type { Registry } from '../state/registry/api.js';
import type { InvokeOptions, RpcApi } from '../cluster/rpc/api.js';
import type { Startup } from '../host/startup.js';

/** What the console uses of its node: what every guest can do, and the state of the process. */
export interface ConsoleNode {
  readonly name: string;
  readonly bus: BusApi;
  readonly rpc: RpcApi;
  readonly registry: Registry;
  members(): readonly { readonly name: string; readonly status: string; readonly address: string }[];
  /** `running` when the node takes work. */
  readonly state: string;
  readonly startup: Pick<Startup, 'parts'>;
}

/** The service by which consoles share sessions. */
export const consoleService = 'scalebus.console';

/** The nodes that have a service, or one method of it, sorted. */
export function nodesOf({ rpc }: ConsoleNode, service: string, method?: string): readonly string[] {
  const instances = rpc.instances(service).filter((one) => method === undefined || method in one.service.methods);
  return [...new Set(instances.map(({ node }) => node))].toSorted();
}

/** Throws `not-found` at once where a call would wait for the service to appear. */
export function requireService(node: ConsoleNode, service: string): void {
  if (node.rpc.instances(service).length > 0) return;
  throw new ClusterError('not-found', `no node of the cluster runs the module ${service.replace('scalebus.', '')}`, {
    ran: false,
  });
}

/** Calls `service/method` of a built-in service. */
export async function askService<T = unknown>(
  node: ConsoleNode,
  target: string,
  input: unknown,
  options: InvokeOptions,
): Promise<T> {
  const [service = '', method = ''] = target.split('/');
  requireService(node, service);
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- members answer built-in services by their contracts
  return (await node.rpc.invoke(service, method, input, options)) as T;
}

/** A node that has not answered. */
export interface MissingNode {
  readonly node: string;
  readonly error: string;
}

/** The answers of all nodes that have a service. */
export interface NodeAnswers<T> {
  readonly answers: readonly { readonly node: string; readonly answer: T }[];
  readonly missing: readonly MissingNode[];
}

/** Calls `service/method` on each node that has it. */
export async function askEach<T>(
  own: ConsoleNode,
  target: string,
  input: unknown,
  options: InvokeOptions,
): Promise<NodeAnswers<T>> {
  const [service = '', method] = target.split('/');
  const results = await Promise.all(
    nodesOf(own, service, method).map((node) =>
      askService<T>(own, target, input, { timeoutMs: 2000, ...options, node }).then(
        (answer) => ({ node, answer }),
        (error: unknown) => ({ node, error: errorText(error) }),
      ),
    ),
  );
  return { answers: results.filter((one) => 'answer' in one), missing: results.filter((one) => 'error' in one) };
}
