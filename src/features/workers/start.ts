import { weighPatterns } from '../../cluster/access/pattern-size.ts';
import { onAbort } from '../../base/abort-listener.ts';
import { ClusterError } from '../../base/errors.ts';
import { estimateMutableBytes } from '../../base/heap-bytes.ts';
import { Listeners } from '../../base/listeners.ts';
import { toJson } from '../../base/plain-json.ts';
import { waitUntil, within } from '../../base/time/waiting.ts';
import type { CancelToken } from '../../base/cancel.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { usageOf } from '../../host/node-usage.ts';
import { Live, type SendEvents } from '../../host/operations/live.ts';
import type { OperationRequest } from '../../host/operations/operation-request.ts';
import type { SettledTask, WorkTask } from './api.ts';
import { settleLeasedRun } from './leased-runs.ts';
import type { SettleEntry, Take } from './options.ts';
import { PendingOutcomes } from './pending-outcomes.ts';
import { responseToChunks, writeChunks } from './response-relay.ts';
import { type NodeStatus, type Resumption, workersContract } from './wires.ts';
import { readWorkId, toWorkName } from './work-permissions.ts';
import { prepareSource, type WorkSource } from './work-sources.ts';
import { WorkerSession } from './worker-session.ts';

/**
 * Maximum number of workers on a node, since each is a handler that the other nodes must track. Further ones are
 * refused with `overloaded`.
 */
const workersMax = 1000;
/** Estimated heap size of a task without its value. */
const taskBytes = 2048;
/** The size of a value is estimated only up to this limit, so that the traversal stays short. */
const estimatedBytesMax = 16 * 1024 * 1024;
/** Time that the sources get at shutdown to store the last outcomes. */
const storeTimeoutMs = 2000;
/** Time that the node of a session has to resume it. After that, the worker gets a new session on this node. */
const resumeTimeoutMs = 2000;

/**
 * The workers that are connected to this node, or that still hold leases from it. A *worker* is a program that takes
 * tasks over HTTP, and holds each under a *lease*, a time limit, until it reports the outcome with `settle`.
 *
 * Each `take` request creates a `WorkerSession`, which sends the tasks, and attaches it to a *source*, which produces
 * them: a job, a stream consumer, a service or a group of the bus. A request with `resume` instead continues the
 * worker's session, on whichever node that is.
 */
export class NodeWorkers {
  readonly #host: FeatureHost;
  readonly #sessions = new Map<number, WorkerSession>();
  readonly #sessionEndListeners = new Listeners<void>();
  readonly #pending: PendingOutcomes;
  #lastWorkerNumber = 0;
  #draining: Promise<unknown> | undefined;
  /** True once `stop` has left the leased tasks to their sources. */
  #hasDetached = false;

  constructor(host: FeatureHost) {
    this.#host = host;
    this.#pending = new PendingOutcomes(host.parts.clock);
    host.rpc.register(workersContract, {
      settle: ({ user, tasks }) => Promise.all(tasks.map((entry) => this.#settleEntry(entry, user))),
      resume: (resumption, { signal }) => {
        const run = this.#resumeHere(resumption);
        return run === undefined ? [] : responseToChunks(run, signal);
      },
    });
  }

  /** Handles a `take` request. Resolves with the streaming response (`Live`) that delivers the tasks. */
  async take(take: Take, request: OperationRequest): Promise<Live<WorkTask>> {
    const run = (await this.#resume(take, request)) ?? (await this.#openSession(take, request));
    return new Live(run, { hasOwnLimit: true });
  }

  /** Returns the response that continues the worker's session, or `undefined` if it needs a new session. */
  async #resume(take: Take, { caller, options }: OperationRequest): Promise<SendEvents | undefined> {
    const { resume: lastId = '', busy = 0 } = take;
    if (lastId === '' || this.#host.stopping.aborted) return undefined;
    const { node } = readWorkId(lastId);
    const resumption = { user: caller.name, lastId, request: toRequestJson(take), busy };
    return node === this.#host.name ? this.#resumeHere(resumption) : this.#resumeAt(node, resumption, options().cancel);
  }

  #resumeHere(resumption: Resumption): SendEvents | undefined {
    const { epoch, worker } = readWorkId(resumption.lastId);
    return epoch === this.#host.epoch ? this.#sessions.get(worker)?.resume(resumption) : undefined;
  }

  async #resumeAt(node: string, resumption: Resumption, clientGone?: CancelToken): Promise<SendEvents | undefined> {
    const { rpc, stopping, parts } = this.#host;
    if (!rpc.instances(workersContract.name).some((instance) => instance.node === node)) return undefined;
    const abort = new AbortController();
    const { signal } = abort;
    signal.addEventListener(
      'abort',
      onAbort(stopping, () => abort.abort()),
    );
    clientGone?.listen(() => abort.abort());
    // The worker recovers from any failure of the relay: it gets a new session, or resumes this one again.
    const logFailure = (error: unknown): undefined => {
      if (!signal.aborted) parts.logger.debug('the session of a worker is not relayed', { node, error });
    };
    const chunks = rpc.client(workersContract).resume(resumption, { node, signal })[Symbol.asyncIterator]();
    const ready = (await within(parts.clock, resumeTimeoutMs, chunks.next()).catch(logFailure))?.value;
    if (typeof ready !== 'string') {
      abort.abort();
      return undefined;
    }
    return async (send, end) => {
      end.listen(() => abort.abort());
      send(ready);
      await writeChunks({ [Symbol.asyncIterator]: () => chunks }, send, parts.clock, signal).catch(logFailure);
      abort.abort();
    };
  }

  async #openSession(take: Take, { caller, options }: OperationRequest): Promise<SendEvents> {
    const host = this.#host;
    const { clock, logger, metrics } = host.parts;
    const { cancel: clientGone } = options();
    const id = { ...toWorkName(take), node: host.name, epoch: host.epoch, worker: (this.#lastWorkerNumber += 1) };
    const attach = await prepareSource({ host, take, id, caller });
    if (host.stopping.aborted) throw new ClusterError('stopped', 'the node stops: try another one', { ran: false });
    if (this.#sessions.size >= workersMax) {
      throw new ClusterError('overloaded', `this node has ${workersMax} workers: try another one`, { ran: false });
    }
    // Counts a request of this size against the caller's quota, and returns the function that releases it.
    const reserveMemory = (bytes: number): (() => void) =>
      usageOf(host).openRequest(caller.principal, taskBytes + bytes);
    const release = reserveMemory(weighPatterns(take.topics ?? []));
    let source: WorkSource = {};
    const session = new WorkerSession(take, {
      clock,
      logger,
      metrics,
      id,
      user: caller.name,
      request: toRequestJson(take),
      pending: this.#pending,
      // Called for each task. The permission is checked again, because it may have been revoked since `take`.
      admit: (value) => {
        caller.require(id.right, id.name);
        return reserveMemory(estimateMutableBytes(value, estimatedBytesMax, true));
      },
      onCapacity: (count) => source.setCapacity?.(count),
      pause: () => source.pause?.(),
      onWithdrawn: () => source.withdraw?.(),
      onEnded: () => void this.#remove(id.worker, source).finally(release),
    });
    this.#sessions.set(id.worker, session);
    try {
      source = attach(session);
    } catch (error) {
      session.close();
      throw error;
    }
    // The response never runs if its client has disconnected or a quota refuses it, so the session is closed here then.
    let hasRun = false;
    clientGone?.listen(() => (hasRun ? undefined : session.close()));
    return (send, end) => {
      hasRun = true;
      return session.run(send, end);
    };
  }

  settleLeasedRun(entry: SettleEntry, user: string): Promise<SettledTask | undefined> {
    return settleLeasedRun(this.#host, this.#pending, entry, user);
  }

  /** Ends the responses, and waits until the workers have settled their tasks. */
  async drain(): Promise<void> {
    for (const session of this.#sessions.values()) session.handOver();
    await (this.#draining ??= this.#whenEmpty(this.#host.drainMs));
  }

  async stop(): Promise<void> {
    await this.drain();
    this.#hasDetached = true;
    for (const session of this.#sessions.values()) session.detach();
    await this.#whenEmpty(storeTimeoutMs);
  }

  async #settleEntry(entry: SettleEntry, user: string): Promise<NodeStatus> {
    // A repeated outcome gets the status of the first one. `working` marks a lease renewal, which is not an outcome.
    if (entry.working !== true && this.#pending.has(entry.id)) return this.#pending.statusOf(entry.id, user);
    const { id } = entry;
    const { epoch, worker, run } = readWorkId(id);
    const session = epoch === this.#host.epoch ? this.#sessions.get(worker) : undefined;
    if (run === undefined || (epoch === this.#host.epoch && !this.#hasDetached)) {
      return session?.settle(entry, user) ?? { id, status: 'lost' };
    }
    // A detached session remains until the leases of its runs are stored.
    return session === undefined ? { id, status: 'lost', hasStopped: true } : { id, status: 'retry' };
  }

  async #remove(worker: number, source: WorkSource): Promise<void> {
    try {
      await source.stop?.();
    } catch (error) {
      this.#host.parts.logger.warn('the handler of a worker has not stopped', { error });
    }
    this.#sessions.delete(worker);
    this.#sessionEndListeners.tell();
  }

  #whenEmpty(timeoutMs: number): Promise<boolean> {
    const isEmpty = (): boolean => this.#sessions.size === 0;
    return waitUntil(this.#host.parts.clock, timeoutMs, isEmpty, (check) => this.#sessionEndListeners.add(check));
  }
}

/** A session is resumed only by the same request, because the worker's permissions were checked for that. */
function toRequestJson({ resume: _resume, busy: _busy, ...take }: Take): string {
  return toJson(take);
}

export function start(host: FeatureHost): NodeWorkers {
  return new NodeWorkers(host);
}
