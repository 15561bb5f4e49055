import { CancelSource } from '../../base/cancel.ts';
import { ClusterError } from '../../base/errors.ts';
import type { RpcApi } from '../../cluster/rpc/api.ts';
import type { CallMessage, CallRequest } from './call-message.ts';
import { errorToRefusal } from './refusal.ts';
import { viaHeader, withoutSystemHeaders } from '../../cluster/access/system-names.ts';
import type { EdgeQuotas } from './limits/edge-quotas.ts';

/** Maximum number of concurrent calls served for one link. Further ones are refused as `overloaded`. */
const servedMax = 1000;

export interface ServedCallsParts {
  readonly rpc: Pick<RpcApi, 'invoke' | 'invokeStream' | 'outsiderErrors'>;
  /** Whether the other side may call a service of this side. */
  readonly isAllowed: (service: string) => boolean;
  /** True on the hub side: the caller is an edge, which may not set system headers. */
  readonly isForEdge: boolean;
  /** The edge's account. Set only on the hub side. */
  readonly edge?: string | undefined;
  /** Quotas of the edge. Set only on the hub side. */
  readonly quotas?: EdgeQuotas | undefined;
  readonly send: (message: CallMessage) => void;
}

/** A running call. `credit` is the number of items that its caller still accepts. */
interface RunningCall {
  readonly cancel: CancelSource;
  credit: number;
  wake: () => void;
}

/**
 * Serves the service calls that an edge makes to its hub, or the hub to the edge. It checks permissions and quotas,
 * invokes the service in this cluster, and sends the results back on the shared channel. A request with a `credit` of 0
 * expects a single response. Any other starts a stream, and may be sent that many items until it grants more.
 */
export class ServedCalls {
  readonly #parts: ServedCallsParts;
  readonly #running = new Map<number, RunningCall>();

  constructor(parts: ServedCallsParts) {
    this.#parts = parts;
  }

  /** Runs a call. Never rejects: an error is sent to the caller. */
  async serve(request: CallRequest): Promise<void> {
    const { id, credit } = request;
    const running = { cancel: new CancelSource(), credit, wake: () => undefined };
    let release: (() => void) | undefined;
    try {
      this.#check(request);
      this.#parts.quotas?.takeMessage(request.input);
      release = this.#parts.quotas?.hold(request);
      this.#running.set(id, running);
      await this.#run(request, running);
    } catch (error) {
      const { send, rpc, isForEdge } = this.#parts;
      if (!running.cancel.cancelled) send(errorToRefusal(id, isForEdge ? rpc.outsiderErrors.hide(error) : error));
    } finally {
      release?.();
      this.#running.delete(id);
    }
  }

  /** Lets a streaming call send `count` more items. */
  addCredit(id: number, count: number): void {
    const running = this.#running.get(id);
    if (running === undefined) return;
    running.credit += count;
    running.wake();
  }

  cancel(id: number): void {
    const running = this.#running.get(id);
    running?.cancel.cancel(new ClusterError('cancelled', 'the caller wants no response any more'));
    running?.wake();
  }

  stop(): void {
    for (const id of this.#running.keys()) this.cancel(id);
  }

  #check({ id, service }: CallRequest): void {
    if (!this.#parts.isAllowed(service)) {
      throw new ClusterError('unauthorized', `service ${service} may not be called over this link`);
    }
    if (this.#running.has(id)) throw new ClusterError('protocol', `call ${id} has begun already`);
    if (this.#running.size < servedMax) return;
    throw new ClusterError('overloaded', `${servedMax} calls of this link run already`);
  }

  async #run(request: CallRequest, running: RunningCall): Promise<void> {
    const { id, service, method, version, input, headers, timeoutMs, credit } = request;
    const { rpc, send, isForEdge, edge, quotas } = this.#parts;
    const options = {
      headers: isForEdge ? withEdge(withoutSystemHeaders(headers, 'edge'), edge) : headers,
      holdItems: quotas?.holdItems,
      timeoutMs,
      ...(version !== undefined && { version }),
      cancel: running.cancel,
    };
    if (credit === 0) {
      send({ kind: 'answer', id, value: await rpc.invoke(service, method, input, options) });
      return;
    }
    for await (const value of rpc.invokeStream(service, method, input, options)) {
      while (running.credit <= 0 && !running.cancel.cancelled) {
        await new Promise<void>((resolve) => {
          running.wake = resolve;
        });
      }
      if (running.cancel.cancelled) return;
      running.credit -= 1;
      send({ kind: 'item', id, value });
    }
    send({ kind: 'end', id });
  }
}

/**
 * Ensures that the `via` header ends with the edge's name. The node that handles the call charges its resources to that
 * name, so the hub does not trust the edge to append it.
 */
function withEdge(headers: CallRequest['headers'], edge: string | undefined): CallRequest['headers'] {
  const crossed = headers[viaHeader]?.split(' ') ?? [];
  return edge === undefined || crossed.at(-1) === edge
    ? headers
    : { ...headers, [viaHeader]: [...crossed, edge].join(' ') };
}
