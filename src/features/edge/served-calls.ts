import { CancelSource } from '../../base/cancel.js';
import { ClusterError } from '../../base/errors.js';
import type { RpcApi } from '../../cluster/rpc/api.js';
import { takePackedPart, withPackedPart } from '../../io/codec/packed-parts.js';
import type { CallMessage, CallRequest } from './call-message.js';
import { errorToRefusal } from './refusal.js';
import { viaHeader, withoutSystemHeaders } from '../../cluster/access/system-names.js';
import type { EdgeQuotas } from './limits/edge-quotas.js';

/** Calls that are served for one link at the same time. More are refused as `overloaded`. */
const servedMax = 1000;

/** What serving the calls of the other side needs. */
export interface ServedCallsParts {
  readonly rpc: Pick<RpcApi, 'invoke' | 'invokeStream'>;
  /** Says whether the other side may call a service of this one. */
  readonly isAllowed: (service: string) => boolean;
  /** At a hub: the caller is an edge, which cannot set the headers of the system. */
  readonly isForEdge: boolean;
  /** At a hub: its account. */
  readonly edge?: string | undefined;
  /** At a hub. */
  readonly quotas?: EdgeQuotas | undefined;
  readonly send: (message: CallMessage) => void;
}

/** A call that runs, with the items that its caller still takes. */
interface RunningCall {
  readonly cancel: CancelSource;
  credit: number;
  wake: () => void;
}

/** The calls of the other side of an edge link that run here. */
export class ServedCalls {
  readonly #parts: ServedCallsParts;
  readonly #running = new Map<number, RunningCall>();

  constructor(parts: ServedCallsParts) {
    this.#parts = parts;
  }

  /** Runs a call. Never rejects: the caller gets the error. */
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
      if (!running.cancel.cancelled) this.#parts.send(errorToRefusal(id, error));
    } finally {
      release?.();
      this.#running.delete(id);
    }
  }

  /** The caller takes more items. */
  addCredit(id: number, count: number): void {
    const running = this.#running.get(id);
    if (running === undefined) return;
    running.credit += count;
    running.wake();
  }

  cancel(id: number): void {
    const running = this.#running.get(id);
    running?.cancel.cancel(new ClusterError('cancelled', 'the caller wants no answer any more'));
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
    const { id, service, method, input, headers, timeoutMs, credit } = request;
    const packed = takePackedPart(request);
    const { rpc, send, isForEdge, edge, quotas } = this.#parts;
    const options = {
      headers: isForEdge ? withEdge(withoutSystemHeaders(headers, 'edge'), edge) : headers,
      holdItems: quotas?.holdItems,
      timeoutMs,
      cancel: running.cancel,
    };
    if (credit === 0) {
      const answer = rpc.invoke(service, method, withPackedPart(input, input, packed), options);
      // A link has encoded the input by now, and a handler of this node has not got it yet.
      takePackedPart(input);
      send({ kind: 'answer', id, value: await answer });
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

/** An edge puts its name at the end of `via`. The node of the handler counts by that name, so the hub makes sure of it. */
function withEdge(headers: CallRequest['headers'], edge: string | undefined): CallRequest['headers'] {
  const crossed = headers[viaHeader]?.split(' ') ?? [];
  return edge === undefined || crossed.at(-1) === edge
    ? headers
    : { ...headers, [viaHeader]: [...crossed, edge].join(' ') };
}
