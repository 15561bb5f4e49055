/**
 * Connects the RPC system of a node to the channel on which an edge (a remote node or cluster) and its hub call each
 * other's services. `CallLink` speaks the protocol. This file runs it for the lifetime of a channel, and registers each
 * service of the other side as a local proxy.
 */
import { call, defineService, oneWay, type MethodDefinition, stream } from '../../cluster/rpc/contract.ts';
import type { RpcManager } from '../../cluster/rpc/rpc-manager.ts';
import type { CallContext, ServiceClient } from '../../cluster/rpc/service-types.ts';
import { nameEdgeInstance } from '../../cluster/rpc/edge-instance.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { PushQueue } from '../../base/collections/push-queue.ts';
import { CallLink } from './call-link.ts';
import type { CallMessage } from './call-message.ts';
import { type Outbox, receiveMessages, iterateOutbox } from './carry-messages.ts';
import type { EdgeMethods } from './edge-contract.ts';
import { viaHeader } from '../../cluster/access/system-names.ts';
import type { EdgeCall, MadeCalls } from './made-calls.ts';
import type { MethodDescription, MethodKind, ServiceDescription } from '../../cluster/rpc/api.ts';
import { cancelOf } from '../../cluster/rpc/cancel-of.ts';
import type { Principal } from '../../cluster/access/principal.ts';
import type { EdgeQuotas } from './limits/edge-quotas.ts';

/** Dependencies of one side, edge or hub, of the call link. */
export interface EdgeCallsParts {
  readonly rpc: RpcManager;
  readonly logger: Logger;
  /** The edge's account. */
  readonly edge: string;
  /** Name of the other side: the edge's account, or `hub`. */
  readonly peer: string;
  /** The edge's principal. Set only on the hub side. */
  readonly principal?: Principal;
  /** Quotas of the edge. Set only on the hub side. */
  readonly quotas?: EdgeQuotas;
  /**
   * On the hub side, the function that closes each edge's channel. A new channel replaces the old one, whose connection
   * may be half-open.
   */
  readonly running?: Map<string, () => void>;
}

/** Carries calls over a channel for as long as it is open. Yields the messages for the other side. */
export function carryCalls(messages: AsyncIterable<CallMessage>, parts: EdgeCallsParts): AsyncIterable<CallMessage> {
  return iterateOutbox(() => openCalls(messages, parts));
}

function openCalls(
  messages: AsyncIterable<CallMessage>,
  { rpc, logger, edge, peer, principal, quotas, running }: EdgeCallsParts,
): Outbox<CallMessage> {
  const queue = new PushQueue<CallMessage>();
  const register = (service: ServiceDescription, calls: MadeCalls): Unlisten => {
    try {
      return registerService({ rpc, edge, peer }, service, calls);
    } catch (error) {
      logger.warn('a service on the other side of an edge link cannot be called here', { peer, error });
      return () => undefined;
    }
  };
  const link = new CallLink({ rpc, principal, quotas, register, send: (message) => queue.push(message) });
  const end = (): void => {
    link.stop();
    queue.end();
  };
  // Close the previous channel of the same edge.
  running?.get(edge)?.();
  running?.set(edge, end);
  // The link ends when the other side's messages end.
  void receiveMessages(messages, (message) => link.receive(message)).then(
    () => queue.end(),
    (error: unknown) => queue.fail(ClusterError.from(error, 'link-lost')),
  );
  const close = (): void => {
    if (running?.get(edge) === end) running.delete(edge);
    link.stop();
  };
  return { queue, close };
}

/** A method whose types are known only to the program that serves it. */
type ForwardedMethod = MethodDefinition<MethodKind, unknown, unknown>;

function registerService(
  { rpc, edge, peer }: Pick<EdgeCallsParts, 'rpc' | 'edge' | 'peer'>,
  service: ServiceDescription,
  calls: MadeCalls,
): Unlisten {
  const handlers: Record<string, (input: unknown, context: CallContext) => unknown> = {};
  const methods: Record<string, ForwardedMethod> = {};
  for (const [method, description] of Object.entries(service.methods)) {
    const definition = toDefinition(description);
    if (definition === undefined) continue;
    methods[method] = definition;
    const toCall = (input: unknown, context: CallContext): EdgeCall => toEdgeCall(edge, service, input, context);
    handlers[method] =
      description.kind === 'stream'
        ? (input, context) => calls.stream(toCall(input, context))
        : (input, context) => calls.call(toCall(input, context));
  }
  const contract = defineService(service.name, { version: service.version, methods });
  const registration = rpc.register(contract, handlers, nameEdgeInstance(peer));
  return () => registration.stop();
}

/** Returns `undefined` for channel methods, which do not cross an edge link. */
function toDefinition({ kind, idempotent, raw }: MethodDescription): ForwardedMethod | undefined {
  if (kind === 'call') return call<unknown, unknown>({ idempotent, raw });
  if (kind === 'stream') return stream<unknown>({ idempotent, raw });
  return kind === 'one-way' ? oneWay<unknown>({ idempotent, raw }) : undefined;
}

/**
 * Converts a local call for the other side. A header lists the edges whose links the call has crossed, so that it
 * cannot loop.
 */
function toEdgeCall(edge: string, { version }: ServiceDescription, input: unknown, context: CallContext): EdgeCall {
  const { service, method, headers } = context;
  const crossed = headers[viaHeader]?.split(' ') ?? [];
  if (crossed.includes(edge)) throw new ClusterError('no-responders', `nobody serves ${service} on this side`);
  return {
    service,
    method,
    version,
    input,
    headers: { ...headers, [viaHeader]: [...crossed, edge].join(' ') },
    timeoutMs: context.remainingMs(),
    cancel: cancelOf(context),
  };
}

/** Runs the edge side of the call link until the connection ends. The hub decides which services cross. */
export async function runCalls(
  client: ServiceClient<EdgeMethods>,
  parts: Pick<EdgeCallsParts, 'rpc' | 'logger' | 'edge'>,
  signal: AbortSignal,
): Promise<void> {
  const queue = new PushQueue<CallMessage>();
  try {
    const received = client.calls(queue, { signal });
    await receiveMessages(carryCalls(received, { ...parts, peer: 'hub' }), (message) => queue.push(message));
  } finally {
    queue.end();
  }
}
