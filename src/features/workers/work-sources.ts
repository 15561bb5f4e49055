/**
 * Connects HTTP workers, external programs that fetch tasks, to the four sources of work: jobs, stream consumers,
 * services and groups of the bus. For each worker, the node registers an ordinary handler. It offers each task to the
 * `WorkerSession`, which sends it to the worker, and passes the outcome back to the source. The worker holds a task
 * under a *lease*, a renewable time limit. If that expires, the outcome is `lost`.
 *
 * A task that the worker never saw (`returned`) goes back to its source, or on to another instance or member. One-way
 * calls and group events are not stored, so they are counted as dropped if nobody else takes them.
 */
import { call, defineService, oneWay } from '../../cluster/rpc/contract.ts';
import { isNotExecuted, notExecuted } from '../../cluster/rpc/not-executed.ts';
import { type CallContext, passedOn, type ServiceClient } from '../../cluster/rpc/service-types.ts';
import { callerHeader } from '../../cluster/access/system-names.ts';
import type { BusEvent, SubscribeOptions } from '../../cluster/bus/api.ts';
import { aroundDelivery, reportsFailures, type SinkOptions } from '../../cluster/bus/bypass.ts';
import type { CancelTimer } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { every } from '../../base/time/every.ts';
import { sleep } from '../../base/time/waiting.ts';
import { findTopicError, parsePattern } from '../../base/topic.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { PermissionHolder } from '../../host/operations/operation-request.ts';
import type { Delivery } from '../../state/streams/api.ts';
import { ConsumedEvent, MergedIterator, toSettings } from '../../state/streams/api/engine.ts';
import { streams } from '../../state/streams/feature.ts';
import { DiscardedResult } from '../jobs/api/machine/discarded-result.ts';
import { jobs } from '../jobs/feature.ts';
import type { Take } from './options.ts';
import { isKeepOption, toSampleTopic, type WorkId } from './work-permissions.ts';
import { workerMetrics } from './worker-metrics.ts';
import { type Outcome, waitingTasksMax, type WorkerSession } from './worker-session.ts';

/**
 * Delay before a returned one-way call is resent to another worker. Workers often die together, and a one-way call to a
 * dead worker would be lost. The delay lets the nodes notice the other dead workers and unregister them first.
 */
const resendDelayMs = 250;
/**
 * Time to wait for another member to handle a forwarded event. The member may take longer, but the publisher then sees
 * a failure.
 */
const forwardTimeoutMs = 60_000;

/** An ordinary handler that offers its work to a session. */
export interface WorkSource {
  /**
   * Limits how many runs or records are fetched, so that none waits for a busy worker while another could have it, or
   * while its `timeout` elapses.
   */
  setCapacity?(count: number): void;
  /** Fetches no more work, and resolves when the work that was being fetched has been offered. */
  pause?(): Promise<void>;
  /** Stops taking work. */
  withdraw?(): void;
  /** Releases the source. Called when every task has its outcome. */
  stop?(): Promise<void>;
}

export interface SourceDeps {
  readonly host: FeatureHost;
  /** The worker's request, which says what work it takes. */
  readonly take: Take;
  readonly id: WorkId;
  readonly caller: PermissionHolder;
}

/** Starts the source immediately. No task is offered before this function returns. Throws `invalid-options`. */
type Attach = (session: WorkerSession) => WorkSource;

/** Loads the feature that a source needs. Rejects with `not-found` or `unavailable`. */
export async function prepareSource(parts: SourceDeps): Promise<Attach> {
  // The required permission identifies the kind of source: `work` a job, `consume` a stream consumer, `provide` a
  // service, and `join` a group.
  const { right: permission } = parts.id;
  if (permission === 'work') return prepareJob(parts);
  if (permission === 'consume') return prepareConsumer(parts);
  return (session) => (permission === 'provide' ? registerService : joinGroup)(parts, session);
}

async function prepareJob({ host, take, id }: SourceDeps): Promise<Attach> {
  const { options = {}, leaseMs } = take;
  if (host.rpc.instances('scalebus.jobs').length === 0) {
    throw new ClusterError('unavailable', 'no node offers jobs: start one with --registry', { ran: false });
  }
  // The shortest `keep` (retention of ended runs) among all definitions of a job applies. A worker that sets none gets
  // ten years, so that it does not shorten the retention.
  const settings = Object.keys(options).some(isKeepOption) ? options : { ...options, keep: '3650d' as const };
  const nodeJobs = await host.use(jobs);
  return (session) => {
    const job = nodeJobs.defineProxy(id.name, { ...settings, concurrency: session.concurrency }, async (run) => {
      const task = { attempt: run.attempt, run: run.id, token: run.token, value: run.input };
      const outcome = await session.offer({
        task,
        signal: run.signal,
        progress: (value) => run.progress(value),
        stored: run.ended,
      });
      // `handBack` returns the run to the queue. `lose` reports that its worker is gone. Neither counts as a failed
      // attempt.
      if (outcome.kind === 'returned') return run.handBack();
      if (outcome.kind === 'detached') return run.detach({ holder: outcome.holder, leaseMs, options });
      return outcome.kind === 'lost' ? run.lose() : toRunResult(outcome);
    });
    job.setConcurrency(session.capacity);
    return {
      setCapacity: (count) => job.setConcurrency(count),
      pause: () => job.pause(),
      withdraw: () => job.setConcurrency(0),
      stop: () => job.stop(),
    };
  };
}

/** Returns or throws what the handler of a job would for this outcome. */
export function toRunResult(outcome: Outcome): unknown {
  if (outcome.kind === 'failed') throw outcome.thrown ?? outcome.error;
  if (outcome.kind === 'done' && outcome.resultError !== undefined) return new DiscardedResult(outcome.resultError);
  return toResult(outcome);
}

async function prepareConsumer({ host, take }: SourceDeps): Promise<Attach> {
  const { stream = '', consumer = '', options = {} } = take;
  const { clock, logger } = host.parts;
  const streamConsumer = (await host.api(streams).open(stream)).consumer(consumer, options);
  const errorLog = new WarningLog(clock, logger);
  const renewMs = Math.min(1000, (toSettings(options).ackWaitMs ?? Infinity) / 3);
  const handle = async (event: Delivery, session: WorkerSession): Promise<void> => {
    const { attempt, topic, sequence, partition, key, timeMs, headers, value } = event;
    const task = { attempt, topic, sequence, ...withoutUndefined({ partition, key }), timeMs, headers, value };
    const fields = { stream, consumer, sequence, attempt };
    // The consumer redelivers an event that is not acknowledged within its `ackWait`. For a worker, the lease is the
    // time limit instead, so `hold` keeps extending `ackWait` until `release` is called.
    const release = ConsumedEvent.hold(event, clock, renewMs, Infinity);
    let resolveStored: ((isStored: boolean) => void) | undefined;
    const outcome = await session.offer({ task, stored: new Promise((resolve) => void (resolveStored = resolve)) });
    if (outcome.kind === 'failed') {
      logger.warn('a worker failed; the event is repeated if it has attempts left', {
        ...fields,
        error: outcome.error,
      });
    }
    try {
      // If the worker never saw the event, or this node stops, `release(false)` hands it back to the consumer without
      // counting an attempt, and returns a promise. Otherwise `release(true)` only stops extending `ackWait` and
      // returns `undefined`, so the event is then acknowledged (`done`) or scheduled for a retry (`fail`).
      const isTaken = outcome.kind !== 'returned' && outcome.kind !== 'detached';
      await (release(isTaken) ?? settleEvent(event, outcome));
      resolveStored?.(true);
    } catch (error) {
      resolveStored?.(false);
      errorLog.warn('events were not acknowledged and come again', consumer, { ...fields, error });
    }
  };
  return (session) =>
    consume(
      streamConsumer[Symbol.asyncIterator](),
      session,
      (event) => handle(event, session),
      (run) => every(clock, renewMs, run),
    );
}

function settleEvent(event: Delivery, outcome: Outcome): Promise<void> {
  if (outcome.kind === 'done') return event.done();
  return ConsumedEvent.fail(event, (outcome.kind === 'failed' ? outcome.thrown : undefined) ?? outcome.error);
}

/**
 * Passes the events of a stream consumer to `handle`. It reads the next event only while the worker has capacity, so
 * that other programs that share the consumer get the rest.
 */
function consume(
  events: AsyncIterator<Delivery>,
  session: WorkerSession,
  handle: (event: Delivery) => Promise<void>,
  runPeriodically: (run: () => void) => CancelTimer,
): WorkSource {
  const running = new Set<Promise<void>>();
  let isReading = false;
  const read = async (): Promise<void> => {
    if (isReading) return;
    isReading = true;
    try {
      while (session.isOpen && running.size < session.capacity) {
        const next = await events.next();
        if (next.done === true) {
          session.drain();
          return;
        }
        const handled: Promise<void> = handle(next.value).finally(() => {
          running.delete(handled);
          void read();
        });
        running.add(handled);
      }
    } catch (error) {
      session.abort(ClusterError.from(error, 'internal'));
    }
    isReading = false;
  };
  void read();
  // The iterator of a partitioned stream (`MergedIterator`) prefetches one event per partition. While the worker is
  // busy, those events would wait behind its long task, although another program could handle them, so pause the
  // iterator.
  const cancelTimer = runPeriodically(() => {
    if (!isReading && events instanceof MergedIterator) events.pause();
  });
  return {
    setCapacity: () => void read(),
    stop: async () => {
      cancelTimer();
      while (running.size > 0) await Promise.all(running);
      await events.return?.();
    },
  };
}

/** Registers the worker as an instance of a service. */
function registerService(parts: SourceDeps, session: WorkerSession): WorkSource {
  const { host, take, id } = parts;
  const { version = '', methods: requestMethods = [], oneWay: oneWayMethods = [] } = take;
  const names = [...requestMethods, ...oneWayMethods];
  const methods = Object.fromEntries(
    names.map((name) => [name, oneWayMethods.includes(name) ? oneWay<unknown>() : call<unknown, unknown>()]),
  );
  const contract = defineService(id.name, { version, methods });
  const reportDrop = createDropReport(parts);
  let resendDelay: Promise<void> | undefined;
  let client: ServiceClient<typeof methods> | undefined;
  const handleRequest = async (value: unknown, { method, headers, signal }: CallContext): Promise<unknown> =>
    toResult(await session.offer({ task: { attempt: 1, method, headers, value }, signal }));
  const handleOneWay = async (value: unknown, { method, headers, caller }: CallContext): Promise<unknown> => {
    // The signal is not passed, because the deadline would drop a waiting one-way call silently.
    const outcome = await session.offer({ task: { attempt: 1, method, headers, value } });
    if (outcome.kind !== 'returned') return toResult(outcome);
    // An open session returns a task only if its queue is full. Otherwise the worker has left, and another one gets the
    // call.
    if (session.isOpen) return reportDrop(outcome.error);
    if (!host.stopping.aborted) await (resendDelay ??= sleep(host.parts.clock, resendDelayMs));
    client ??= host.rpc.client(contract);
    // `passedOn` marks a forwarded call, which does not inherit the deadline of the original.
    return client[method]?.(value, { headers: { ...headers, [callerHeader]: caller }, [passedOn]: true }).catch(
      reportDrop,
    );
  };
  const handlers = Object.fromEntries(
    names.map((name) => [name, oneWayMethods.includes(name) ? handleOneWay : handleRequest]),
  );
  const served = host.rpc.register(contract, handlers, { id: `worker.${id.worker}` });
  return { withdraw: () => served.stop() };
}

/** Subscribes the worker as a member of a group of the bus. */
function joinGroup(parts: SourceDeps, session: WorkerSession): WorkSource {
  const { host, take, id, caller } = parts;
  const reportDrop = createDropReport(parts);
  const errorLog = new WarningLog(host.parts.clock, host.parts.logger);
  const refusal = new ClusterError('unauthorized', `${caller.name} may not read every event of the group`);
  const handle = async ({ topic, headers, value }: BusEvent): Promise<unknown> => {
    // A broadcast is an event that was published on a pattern, which is not a valid topic.
    const isBroadcast = findTopicError(topic) !== undefined;
    const topics = isBroadcast ? parsePattern(topic).map(({ text }) => toSampleTopic(text)) : [topic];
    if (!topics.some((candidate) => caller.principal.allows('receive', { topic: candidate, value }))) {
      // A broadcast can cover more than the topics of the group, so refusing one does not close the session.
      if (!isBroadcast) session.close(refusal);
      // The event is not forwarded, because the other workers may lack the permission too, and each would be closed.
      throw refusal;
    }
    return toResult(await session.offer({ task: { attempt: 1, topic, headers, value } }));
  };
  // Handles a failed delivery. An event that the worker never saw is forwarded to another member. If no member handles
  // it, this throws, so that a publisher that waits for a confirmation sees the failure.
  const onDeliveryError = async (event: BusEvent, error: unknown): Promise<void> => {
    if (!isNotExecuted(error)) {
      const reason = error === refusal ? 'lacks the permission subscribe for this topic' : 'failed';
      errorLog.warn(`a worker ${reason}, and its event is lost`, id.name, {
        group: id.name,
        topic: event.topic,
        error,
      });
      throw error;
    }
    // An open session returns an event only if its queue is full, and the event is then dropped. Otherwise the worker
    // has left, so another member gets the event.
    const isHandled = await (session.isOpen ? Promise.reject(error) : forwardEvent(parts, event)).catch(reportDrop);
    if (isHandled !== true) throw error;
  };
  const options: SubscribeOptions & SinkOptions = {
    group: { name: id.name, strategy: take.strategy ?? 'random' },
    // High enough that events never wait in the subscription's own queue, which drops them when the subscription stops.
    // They wait in the session instead, which still sends them during a graceful stop.
    concurrency: session.concurrency + waitingTasksMax + 1,
    // Internal options of the bus: the handler logs its own failures, and each delivery is wrapped, so that a failed
    // event can be forwarded unmodified.
    [reportsFailures]: true,
    [aroundDelivery]: (deliver) => async (event) => {
      try {
        await deliver(event);
      } catch (error) {
        await onDeliveryError(event, error);
      }
    },
  };
  const subscription = host.bus.subscribe(take.topics ?? [], handle, options);
  return { withdraw: () => subscription.stop() };
}

/**
 * Forwards an event to another member of the group. Resolves with true if that member handled it, and rejects if no
 * member received it.
 */
async function forwardEvent({ host, id }: SourceDeps, event: BusEvent): Promise<boolean> {
  const { bus } = host.clusterParts;
  const { confirmed, missing } = await bus.bypass.redeliverToGroup(event, id.name, forwardTimeoutMs);
  if (confirmed.length > 0) return true;
  // The other node reports a failure of its handler, and the bus reports a lost link, so neither counts as a drop here.
  const wasReceived = missing.some(({ why }) => why !== 'refused' && why !== 'dropped');
  if (wasReceived) return false;
  throw new ClusterError('no-responders', 'the event has expired, or no other member of the group takes it');
}

function createDropReport({ host, id }: SourceDeps): (error: unknown) => void {
  const { clock, logger, metrics } = host.parts;
  const log = new WarningLog(clock, logger);
  const dropped = workerMetrics.dropped.in(metrics);
  return (error) => {
    dropped.add(1);
    log.warn('events or one-way calls for a worker are dropped: run more workers', id.name, { work: id.name, error });
  };
}

function toResult(outcome: Outcome): unknown {
  if (outcome.kind === 'done') return outcome.result;
  throw outcome.kind === 'returned' ? notExecuted(outcome.error) : outcome.error;
}
