import { onAbort, runUnlessAborted, unlessAborted } from '../../base/abort-listener.ts';
import { after } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../base/errors.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { checkFunction, optionError } from '../../base/option-checks.ts';
import { nextTurn, sleep, within } from '../../base/time/waiting.ts';
import type { Lags } from '../../host/lags.ts';
import { countRows, eachPage, takeRows } from '../../host/operations/paging.ts';
import { runOutside } from '../../io/nodejs/async-context.ts';
import type { RegistryReadOptions } from '../../state/registry/api.ts';
import type {
  ActiveJobRun,
  DefinedJob,
  JobInfo,
  JobListOptions,
  JobOptions,
  JobPage,
  Jobs,
  JobStart,
  JobStatus,
  JobSummary,
  JobTime,
  JobWaitOptions,
  NewJobRun,
  ProxyJob,
  ProxyRun,
} from './api.ts';
import { type JobContract, toContract } from './define-job.ts';
import type { JobContext } from './job-context.ts';
import type { JobsDeps } from './job-deps.ts';
import { createAttemptCounter } from './job-metrics.ts';
import { endedToStatus, headToEnded, headToInfo, idToKey } from './job-records.ts';
import { isPlannedTime } from './job-schedule.ts';
import { type BulkAction, type JobListState, resultErrorTexts } from './job-states.ts';
import { JobStore } from './job-store.ts';
import { isCursor, isEndedState, lastScheduledKey, type RunHead, toCursor } from './machine/job-queue.ts';
import { createRun, type RunChange, scheduledKey } from './machine/run-records.ts';
import { listWorkerNodes, readBoards } from './registry/registry-runs.ts';
import type { QueueLeaders } from './stream/queue-leaders.ts';
import { resolveJobSettings } from './job-settings.ts';
import { JobWorker } from './job-worker.ts';
import { findHeldLease, LeasedRun } from './leased-run.ts';
import {
  addOptions,
  bulkFilters,
  jobFields,
  type JobStoreOptions,
  listFields,
  startOptions,
  storeOptions,
  timeFields,
  waitFields,
} from './options.ts';
import { RunIsolation } from './machine/probation.ts';
import { cancelRun, changePage, retryRun } from './run-actions.ts';
import { checkRunId, findDueAtMs, readRunStart, type RunStart } from './run-start.ts';
import { mayBeCut } from './stream/queue-contract.ts';
import type { BulkPage } from './wires.ts';

/** The reasons why a run waits are only a hint, so they must not delay the response for long. */
const waitReasonsMs = 1000;

/** Interval at which `wait` checks a scheduled run, which has no key of its own that could be watched. */
const scheduledPollMs = 500;
/** Number of runs that `startMany` validates in one turn of the event loop. */
const runsPerTurn = 1000;
/** Maximum number of cached stores. Eviction is cheap: a new store only has to find out again where the runs are. */
const storesMax = 1000;
/** How often `cancel` tries while the run keeps changing, before it rejects with `conflict`. */
const cancelTriesMax = 20;

type Job = string | JobContract;
type StateFilter = { readonly state: JobListState };

/**
 * Implements `node.jobs`, and owns the job machinery of one node; see docs/internals/jobs.md. A job is a named kind of
 * work, and a run is one piece of it. The runs are stored in the registry or in a stream, and are read as heads, which
 * are the queue's entries for them.
 *
 * A node can have three independent roles for a job:
 * - As a client, it starts, reads, cancels and retries runs through a `JobStore`. This needs no definition. Each change
 *   is a compare-and-set on one run.
 * - As a worker, it has a `JobWorker` for each definition. A proxy is a definition whose runs another process executes.
 *   All others share one `RunIsolation`, which stops new runs while a run that may kill the process is tried alone.
 * - As the leader of a job's stream, it serves the other nodes through `leaders`.
 *
 * Shutdown has three stages: `drain` stops claiming runs, `stop` also aborts the handlers that outlast `drainMs`, and
 * `close` ends the leaders.
 */
export class NodeJobs implements Jobs {
  readonly leaders: QueueLeaders;
  readonly #deps: JobsDeps;
  /** The workers by `<worker name>/<job>`. A stopped worker stays until its registry keys are gone. */
  readonly #workers = new Map<string, JobWorker>();
  readonly #runIsolation: RunIsolation;
  readonly #warnings: WarningLog;
  readonly #stores = new BoundedMap<string, JobStore>(storesMax);
  readonly #removeLags: () => void;
  /** Number of proxies created so far, which makes their worker names unique. */
  #proxyCount = 0;

  constructor(deps: JobsDeps, leaders: QueueLeaders, lags: Lags) {
    this.leaders = leaders;
    this.#deps = deps;
    this.#runIsolation = new RunIsolation(deps.clock);
    this.#warnings = new WarningLog(deps.clock, deps.logger);
    this.#removeLags = lags.add(() => [leaders, ...this.#workers.values()].flatMap((source) => source.findLags()));
  }

  async define(job: Job, options: JobOptions, handler: (run: ActiveJobRun) => unknown): Promise<DefinedJob> {
    checkFunction('the handler of a job', handler);
    const { signal } = jobFields.read('jobs.define', options);
    if (signal?.aborted === true) throw ClusterError.from(signal.reason, 'cancelled');
    const workerFields = { workerName: this.#deps.nodeName, isolation: this.#runIsolation };
    const worker = this.#addWorker(job, options, { ...workerFields, handler: (run) => handler(run) }, signal);
    const stop = (): Promise<void> => worker.stop();
    return { stop, [Symbol.asyncDispose]: stop };
  }

  /**
   * Defines a job on behalf of workers in other processes. A node can have many such definitions of a job, in addition
   * to its own.
   */
  defineProxy(name: string, options: JobOptions, handler: (run: ProxyRun) => unknown): ProxyJob {
    this.#proxyCount += 1;
    const worker = this.#addWorker(name, options, {
      workerName: `${this.#deps.nodeName} #${this.#proxyCount}`,
      // A proxy's runs cannot kill this process, so its isolations do not affect the node's other jobs.
      isolation: new RunIsolation(this.#deps.clock),
      handler: (run, controls) => handler(Object.assign(run, controls)),
    });
    return {
      stop: () => worker.stop(),
      setConcurrency: (concurrency) => worker.setConcurrency(concurrency),
      pause: () => worker.pause(),
    };
  }

  /** Finds a run that a proxy has left to `holder` with `detach`, unless that lease has ended. */
  async findLeasedRun(name: string, id: string, holder: string): Promise<LeasedRun | undefined> {
    const found = findHeldLease(await findRunById(this.#storeOf(name), id), holder);
    if (found === undefined) return undefined;
    const workerFields = { workerName: this.#deps.nodeName, isolation: this.#runIsolation };
    const context = { ...this.#toContext(name, found.lease.options), ...workerFields };
    return new LeasedRun(context, found, await this.#deps.registry.session());
  }

  async start(job: Job, given: JobStart & JobStoreOptions): Promise<boolean> {
    const { signal, ...run } = startOptions.read('jobs.start', given);
    const [isNew] = await this.startMany(job, [run], { signal });
    return isNew === true;
  }

  async add(job: Job, run?: NewJobRun & JobStoreOptions): Promise<string> {
    const id = this.#deps.createRunId();
    await this.start(job, { ...addOptions.read('jobs.add', run), id });
    return id;
  }

  async startMany(job: Job, runs: readonly JobStart[], options?: JobStoreOptions): Promise<boolean[]> {
    const { signal } = storeOptions.read('jobs.startMany', options);
    return runUnlessAborted(signal, () => this.#store(job, runs));
  }

  async #store(job: Job, runs: readonly JobStart[]): Promise<boolean[]> {
    const contract = toContract(job);
    const uncheckedRuns: unknown = runs;
    if (!Array.isArray(uncheckedRuns)) throw optionError('runs', 'give an array', uncheckedRuns);
    const headers = this.#deps.contexts?.findHeaders();
    const changesByKey = new Map<string, RunChange>();
    const keys: string[] = [];
    const reused = new Set<string>();
    let needsStream = false;
    // Copy the array, because the caller may reuse it while this loop awaits.
    for (const run of runs.slice()) {
      const nowMs = this.#deps.clock.wallMs();
      let start: RunStart;
      try {
        start = await readRunStart(contract, run, nowMs);
      } catch (error) {
        throw runs.length === 1 ? error : addRunToError(error, run, keys.length);
      }
      const change = toStartChange(start, headers, nowMs);
      needsStream ||= start.value.needsStream === true;
      if (start.reuseId) reused.add(change.key);
      if (!changesByKey.has(change.key)) changesByKey.set(change.key, change);
      if (keys.push(change.key) % runsPerTurn === 0) await nextTurn(this.#deps.clock);
    }
    const store = this.#storeOf(contract.name);
    if (needsStream) await store.requireStream();
    const added = await store.add([...changesByKey.values()], reused);
    // `delete` is true only once per key, so of several runs with the same id only the first counts as new.
    return keys.map((key) => added.delete(key));
  }

  status<Result>(
    job: string | JobContract<unknown, Result, unknown, unknown>,
    id?: string,
  ): Promise<JobStatus<Result> | undefined>;
  async status(job: Job, id?: string): Promise<JobStatus | undefined> {
    const store = this.#storeOf(job);
    const head = await (id === undefined ? store.read(scheduledKey) : findRunById(store, id));
    if (head === undefined) return undefined;
    return isEndedState(head.state) ? endedToStatus(headToEnded(head)) : withoutInput(headToInfo(head));
  }

  /** The status of a run, with its input. */
  async info(job: Job, id: string): Promise<JobInfo | undefined> {
    const head = await findRunById(this.#storeOf(job), id);
    return head && headToInfo(head);
  }

  list<Input, Result>(
    job: string | JobContract<Input, Result, unknown, unknown>,
    options?: JobListOptions,
  ): Promise<JobPage<Input, Result>>;
  async list(job: Job, options: JobListOptions = {}): Promise<JobPage> {
    const { state, after: cursor = '', limit } = listFields.read('list', options);
    if (!isCursor(cursor)) throw optionError('after', 'give the cursor with which an earlier list has ended', cursor);
    // One extra run shows whether there is another page.
    const heads = await this.#storeOf(job).list({ state, after: cursor, count: countRows(limit) + 1 });
    const { rows: runs, hasMore } = await takeRows(heads.map(headToInfo), limit);
    const last = hasMore || mayBeCut(heads) ? heads[runs.length - 1] : undefined;
    return { runs, ...(last && { next: toCursor(last) }) };
  }

  /** True if a running node defines the job. */
  async hasNode(job: Job, options?: RegistryReadOptions): Promise<boolean> {
    return (await listWorkerNodes(this.#storeOf(job).paths, this.#deps.registry, options)).length > 0;
  }

  /**
   * Why a waiting run of the job does not begin. Clients poll this, so it accepts stale reads. Empty while the registry
   * is down, which a stream's runs survive.
   */
  async findWaitReasons(job: Job): Promise<Pick<JobInfo, 'isJobPaused' | 'hasNoNode'>> {
    const { registry, logger, clock } = this.#deps;
    try {
      const reads = Promise.all([
        registry.get(this.#storeOf(job).paths.paused, { stale: true }),
        this.hasNode(job, { stale: true }),
      ]);
      const [paused, hasNode] = await within(clock, waitReasonsMs, reads);
      return { ...(paused && { isJobPaused: true }), ...(!hasNode && { hasNoNode: true }) };
    } catch (error) {
      logger.debug('a run is shown without the state of its job', { error });
      return {};
    }
  }

  /** Summarizes each job that has a worker, a run or a stream. */
  async summarize(): Promise<readonly JobSummary[]> {
    const summaries = Array.from(await readBoards(this.#deps.registry), async ([name, board]) => {
      const summary = {
        name,
        nodes: board.listNodes(),
        runs: board.queue.count(),
        ...(board.paused && { isPaused: true as const }),
      };
      try {
        return board.moved === undefined ? summary : { ...summary, runs: await this.#storeOf(name).stream.count() };
      } catch (error) {
        return { ...summary, error: errorText(error) };
      }
    });
    return Promise.all(summaries);
  }

  async cancel(job: Job, id: string): Promise<boolean> {
    const store = this.#storeOf(job);
    for (let tries = 0; tries < cancelTriesMax; tries += 1) {
      const head = await findRunById(store, id);
      if (head === undefined || isEndedState(head.state)) return false;
      if (await cancelRun(store, head, this.#deps)) return true;
    }
    throw new ClusterError('conflict', `the run ${id} was not cancelled, because it changes too often: try again`);
  }

  async retry(job: Job, id: string, time: JobTime = {}): Promise<boolean> {
    const store = this.#storeOf(job);
    const dueAtMs = findDueAtMs(timeFields.read('retry', time), this.#deps.clock.wallMs());
    const head = await findRunById(store, id);
    if (head?.state !== 'failed' && head?.state !== 'cancelled') return false;
    if (headToEnded(head).run === undefined) {
      const message = `the run ${id} of ${store.name} was stored without its input: start it with a new id`;
      throw new ClusterError('incompatible', message, { ran: false });
    }
    return retryRun(store, head, dueAtMs);
  }

  async pause(job: Job): Promise<void> {
    await this.#storeOf(job).setPaused(true);
  }

  async resume(job: Job): Promise<void> {
    await this.#storeOf(job).setPaused(false);
  }

  retryAll(job: Job, filter: StateFilter): Promise<number> {
    return this.#changeAll(job, 'retry', filter);
  }

  cancelAll(job: Job, filter: StateFilter): Promise<number> {
    return this.#changeAll(job, 'cancel', filter);
  }

  removeAll(job: Job, filter: StateFilter): Promise<number> {
    return this.#changeAll(job, 'remove', filter);
  }

  /** Applies an action to one page of the runs in a state. `cursor` is `next` of the previous page, or empty. */
  async changePage(job: Job, action: BulkAction, filter: StateFilter, cursor: string): Promise<BulkPage> {
    const { state } = bulkFilters[action].read(`${action}All`, filter);
    return changePage(this.#storeOf(job), { action, state, after: cursor }, this.#deps);
  }

  /** Throws `not-found` for a job that has neither a worker nor a run, as when a person has misspelt its name. */
  async checkExists(name: string): Promise<void> {
    // `define` resolves before its worker is in the registry.
    if (this.#workers.has(`${this.#deps.nodeName}/${name}`) || (await this.#storeOf(name).exists())) return;
    throw new ClusterError('not-found', `there is no job ${name}: check its name with scalebus job ls`);
  }

  async #changeAll(job: Job, action: BulkAction, filter: StateFilter): Promise<number> {
    const { signal } = bulkFilters[action].read(`${action}All`, filter);
    const pages = eachPage((cursor) => runUnlessAborted(signal, () => this.changePage(job, action, filter, cursor)));
    let total = 0;
    for await (const { count } of pages) total += count;
    return total;
  }

  wait<Result>(
    job: string | JobContract<unknown, Result, unknown, unknown>,
    id: string,
    options?: JobWaitOptions,
  ): Promise<JobStatus<Result>>;
  async wait(job: Job, id: string, options: JobWaitOptions = {}): Promise<JobStatus> {
    const { clock } = this.#deps;
    const store = this.#storeOf(job);
    const { waitMs, signal } = waitFields.read('wait', options);
    const abort = new AbortController();
    const timeoutMessage = `the run ${id} of ${store.name} has not ended within ${waitMs} ms: ask for its status`;
    const cancelTimer = clock.setTimer(after(clock.now(), waitMs), () =>
      abort.abort(new ClusterError('deadline-exceeded', timeoutMessage)),
    );
    const unlisten = signal && onAbort(signal, (reason) => abort.abort(reason));
    try {
      const head = await unlessAborted(this.#awaitEnd(store, id, abort.signal), abort.signal);
      return requireResult(store.name, endedToStatus(headToEnded(head)));
    } finally {
      cancelTimer();
      unlisten?.();
    }
  }

  async #awaitEnd(store: JobStore, id: string, signal: AbortSignal): Promise<RunHead> {
    const key = keyOf(id);
    if (!isPlannedTime(id)) return store.wait(key, signal);
    for (;;) {
      signal.throwIfAborted();
      const head = await findRunById(store, id);
      if (head !== undefined && isEndedState(head.state)) return head;
      if (head?.key === key) return store.wait(key, signal);
      await sleep(this.#deps.clock, scheduledPollMs);
    }
  }

  /**
   * Takes no new runs, and resolves when the running handlers have ended. It aborts none, and has no deadline. Never
   * rejects.
   */
  async drain(): Promise<void> {
    await Promise.all(Array.from(this.#workers.values(), (worker) => worker.drain()));
  }

  async stop(): Promise<void> {
    await Promise.all(Array.from(this.#workers.values(), (worker) => worker.stop()));
  }

  /** Closes the leaders. They outlast `stop`, because modules that stop later may still start runs. */
  close(): void {
    this.#removeLags();
    this.leaders.close();
  }

  #addWorker(
    job: Job,
    options: JobOptions,
    workerFields: Pick<JobContext, 'workerName' | 'isolation' | 'handler'>,
    signal?: AbortSignal,
  ): JobWorker {
    const context = { ...this.#toContext(job, options), ...workerFields };
    const key = `${context.workerName}/${context.name}`;
    if (this.#workers.has(key)) {
      throw new ClusterError('in-use', `this node has defined the job ${context.name} already`);
    }
    const onGone = (): void => {
      this.#workers.delete(key);
      unlisten?.();
    };
    // `runOutside` keeps the worker from inheriting the async context of the caller.
    const worker = runOutside(() => new JobWorker(context, onGone));
    const unlisten = signal && onAbort(signal, () => void worker.stop());
    this.#workers.set(key, worker);
    return worker;
  }

  #toContext(job: Job, options: JobOptions): Omit<JobContext, 'workerName' | 'isolation' | 'handler'> {
    const contract = toContract(job);
    const settings = resolveJobSettings(options, this.#deps.clock.wallMs());
    const store = this.#storeOf(job);
    return {
      ...this.#deps,
      ...contract,
      store,
      warnings: this.#warnings,
      countAttempt: createAttemptCounter(this.#deps.metrics, contract.name),
      paths: store.paths,
      settings,
      concurrency: settings.concurrency,
    };
  }

  #storeOf(job: Job): JobStore {
    const { name } = toContract(job);
    const store = this.#stores.get(name) ?? new JobStore(name, this.#deps);
    this.#stores.set(name, store);
    return store;
  }
}

/**
 * Finds a run by its id. Scheduled runs are stored under fixed keys, but lists show their ids, so those keys are
 * checked too.
 */
async function findRunById(store: JobStore, id: string): Promise<RunHead | undefined> {
  if (!isPlannedTime(id)) return store.read(keyOf(id));
  // A run moves through the last three keys in this order, so it is found even if it moves between two reads.
  for (const key of [keyOf(id), scheduledKey, lastScheduledKey, keyOf(id)]) {
    const head = await store.read(key);
    if (head !== undefined && headToInfo(head).id === id) return head;
  }
  return undefined;
}

function toStartChange({ id, value, dueAtMs, priority }: RunStart, headers: unknown, createdAtMs: number): RunChange {
  const record = Object.assign(createRun(id, value.json), {
    packed: value.packed,
    headers,
    dueAtMs,
    priority,
    createdAtMs,
  });
  return { key: idToKey(id), expected: 'unknown', version: 0, record };
}

function addRunToError(cause: unknown, run: unknown, index: number): ClusterError {
  const { code, message, details } = ClusterError.from(cause, 'invalid-value');
  const id = readField(run, 'id');
  const location = typeof id === 'string' ? `runs[${index}], id "${id.slice(0, 128)}"` : `runs[${index}]`;
  return new ClusterError(code, `${location}: ${withoutCode(message)}`, { cause, details, ran: false });
}

/** Throws the `resultError` of a run, which its caller would otherwise mistake for a run without a result. */
function requireResult(job: string, status: JobStatus): JobStatus {
  const { id, node, resultError } = status;
  if (resultError === undefined) return status;
  const message = `the run ${id} of ${job} is done, but ${resultErrorTexts[resultError]}: see the log of its worker on ${node}`;
  throw new ClusterError(resultError, message, { ran: true, details: status });
}

function withoutInput({ input: _input, ...status }: JobInfo): JobStatus {
  return status;
}

function keyOf(id: string): string {
  checkRunId(id);
  return idToKey(id);
}
