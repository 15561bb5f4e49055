import { withoutUndefined } from '../../../base/option-checks.ts';
import type { HeldItems } from '../../access/held-items.ts';
import { noQuotas } from '../../access/machine/quotas.ts';
import { callerHeader, isSystemService, userHeader } from '../../access/system-names.ts';
import type { Route } from '../call-metadata.ts';
import type { ServedMethod } from '../serving/registration.ts';
import type { ServingContext } from '../serving/served-call.ts';
import { idempotencyHeader } from '../idempotency-key.ts';
import { captureCaller } from './calling-context.ts';
import { callOnce, createStream } from './client-builder.ts';
import type { ItemStream } from './item-stream.ts';
import type { RpcClients } from './rpc-clients.ts';

/** No-op counter, because the node with the real handler counts the call as served. */
const uncounted = { add: () => undefined };

/**
 * Lets an RSocket client, which is connected to one node, call services on any node. Returns a proxy method that
 * forwards the call to another node, or `undefined` if no other node has the service. Throws `not-found` if none has
 * the method. `usage` charges the buffered items of a stream to the client's account. See
 * docs/decisions/0134-other-languages.md.
 */
export function findForwarder(
  clients: RpcClients,
  { service, instanceId, method: name }: Route,
  usage: ServingContext['usage'],
): ServedMethod | undefined {
  const isElsewhere = clients
    .instances(service)
    // An empty `instanceId` means any instance.
    .some(({ node, id }) => node !== clients.selfName && (instanceId === '' || id === instanceId));
  if (!isElsewhere || isSystemService(service)) return undefined;
  const method = clients.findByName(service, name);
  const { kind, idempotent } = method;
  const hasItems = kind === 'stream' || kind === 'channel';
  const handler: ServedMethod['handler'] = (input, { caller, headers, signal }) => {
    const options = withoutUndefined({
      headers: { ...headers, [callerHeader]: caller },
      instanceId: instanceId === '' ? undefined : instanceId,
      idempotencyKey: kind === 'call' ? headers[idempotencyHeader] : undefined,
      // As with a handler of this node, the client decides how long it waits.
      timeoutMs: Number.POSITIVE_INFINITY,
      signal: kind === 'one-way' ? undefined : signal,
    });
    if (!hasItems) return callOnce(method, input, options);
    const items = createStream(method, input, options, captureCaller(method.shared, service));
    // The header names the authenticated client, whose memory limit applies to the buffered items.
    const owner = headers[userHeader];
    return owner === undefined ? items : readWithMemoryLimit(items, usage?.holdItems({ owner, quotas: noQuotas }));
  };
  return {
    service,
    instanceId,
    name,
    kind,
    idempotent,
    handler,
    isForwarder: true,
    isOpenEnded: hasItems,
    raw: method.codec.name === 'application/octet-stream',
    input: undefined,
    output: undefined,
    keepAnswersMs: 0,
    served: uncounted,
    failed: uncounted,
  };
}

/** Reads the items, and counts the buffered ones against the client's memory in `held`. */
async function* readWithMemoryLimit(items: ItemStream<unknown>, held: HeldItems | undefined): AsyncIterable<unknown> {
  try {
    yield* held === undefined ? items : items.readHeld(held);
  } finally {
    held?.close();
  }
}
