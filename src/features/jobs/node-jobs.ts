import { checkValue } from '../../cluster/rpc/serving/schema-check.js';
import { read as readOptions } from '../../config/read.js';
import { onAbort } from '../../core/abort-listener.js';
import { after } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import { checkFunction, checkOptionNames } from '../../core/option-checks.js';
import { checkName } from '../../core/stored-values.js';
import type { RegistryCondition, RegistryEntry } from '../../state/registry/api/registry-backend.js';
import type {
  DefinedJob,
  JobHandler,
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
} from './api.js';
import { type JobContract, toContract } from './define-job.js';
import { boardSizeMax, delayedSizeMax } from './job-commits.js';
import type { JobsDeps } from './job-context.js';
import { listRuns, summarizeJobs } from './job-lists.js';
import {
  createRun,
  type EndedRecord,
  endedToInfo,
  endedToStatus,
  findEnded,
  findRun,
  idToKey,
  JobPaths,
  putRecord,
  type RunRecord,
  runToInfo,
  scheduledKey,
} from './job-records.js';
import { resolveJobSettings } from './job-settings.js';
import { JobWorker } from './job-worker.js';
import { listFields, timeFields, waitFields } from './options.js';
import { Probation } from './probation.js';
import { toReceived } from '../../io/codec/data-codec.js';
import { toJobValue } from './job-values.js';

const startNames = new Set(['id', 'input', 'delay', 'delayMs', 'at']);
/** How often `cancel` reads a run that changes meanwhile. Then it rejects with `conflict`. */
const cancelTriesMax = 20;

type Job = string | JobContract;

/** A run with the condition that it has not changed. It is open or has ended. */
type StoredRun = { readonly key: string; readonly unchanged: RegistryCondition; readonly info: JobInfo } & (
  | { readonly open: RunRecord; readonly ended?: undefined }
  | { readonly open?: undefined; readonly ended: EndedRecord }
);

/** The jobs of one node. */
export class NodeJobs implements Jobs {
  readonly #deps: JobsDeps;
  readonly #workers = new Map<string, JobWorker>();
  readonly #probation: Probation;

  constructor(deps: JobsDeps) {
    this.#deps = deps;
    this.#probation = new Probation(deps.clock);
  }

  async define<Input>(job: Job, options: JobOptions, handler: JobHandler<Input>): Promise<DefinedJob> {
    const contract = toContract(job);
    const { name } = contract;
    const settings = resolveJobSettings(options, this.#deps.clock.wallMs());
    checkFunction('the handler of a job', handler);
    if (this.#workers.has(name)) throw new ClusterError('in-use', `this node has defined the job ${name} already`);
    const own = { paths: new JobPaths(name), settings, handler, probation: this.#probation };
    const worker = new JobWorker({ ...this.#deps, ...contract, ...own }, () => this.#workers.delete(name));
    this.#workers.set(name, worker);
    return { stop: () => worker.stop() };
  }

  async start(job: Job, run: JobStart): Promise<boolean> {
    const { name, input: schema } = toContract(job);
    const paths = new JobPaths(name);
    checkOptionNames(run, startNames, 'start');
    const { id, input, ...time } = run;
    const key = keyOf(id);
    const dueAtMs = this.#findDueAtMs(time, 'start');
    const { json, packed } = toJobValue('the input of a job', input);
    const headers = this.#deps.contexts?.findHeaders();
    // The input is stored as it was given, because each attempt applies the schema again.
    const write = putRecord(paths.run(key), { ...createRun(id, json), packed, headers, dueAtMs });
    if (schema !== undefined) await checkValue(schema, toReceived(input), `the input of ${name}`);
    const { committed } = await this.#deps.registry.commit({
      conditions: absent(paths.run(key), paths.ended(key), ...fullMarks(paths, dueAtMs)),
      writes: [write],
    });
    if (committed || (await this.#read(paths, key)) !== undefined) return committed;
    throw overloaded(name, dueAtMs);
  }

  status<Result>(
    job: string | JobContract<unknown, Result, unknown, unknown>,
    id?: string,
  ): Promise<JobStatus<Result> | undefined>;
  async status(job: Job, id?: string): Promise<JobStatus | undefined> {
    const stored = await this.#read(pathsOf(job), id === undefined ? scheduledKey : keyOf(id));
    if (stored?.ended !== undefined) return endedToStatus(stored.ended);
    return stored && withoutInput(stored.info);
  }

  /** The status with the input. It also finds the newest run by the schedule by its id. */
  async info(job: Job, id: string): Promise<JobInfo | undefined> {
    return (await this.#find(pathsOf(job), id))?.info;
  }

  list<Input, Result>(
    job: string | JobContract<Input, Result, unknown, unknown>,
    options?: JobListOptions,
  ): Promise<JobPage<Input, Result>>;
  async list(job: Job, options: JobListOptions = {}): Promise<JobPage> {
    return listRuns(this.#deps.registry, pathsOf(job), readOptions(listFields, options, { of: 'list' }));
  }

  /** True if a running node defines the job. */
  async hasNode(job: Job): Promise<boolean> {
    return (await this.#deps.registry.list(pathsOf(job).nodes)).entries.length > 0;
  }

  summarize(): Promise<readonly JobSummary[]> {
    return summarizeJobs(this.#deps.registry);
  }

  async cancel(job: Job, id: string): Promise<boolean> {
    const { registry, nodeName: node, clock } = this.#deps;
    const paths = pathsOf(job);
    for (let tries = 0; tries < cancelTriesMax; tries += 1) {
      const stored = await this.#find(paths, id);
      if (stored?.open === undefined) return false;
      const { key, open: run } = stored;
      const outcome = { state: 'failed', error: 'the run was cancelled', isCancelled: true } as const;
      const { committed } = await registry.commit({
        conditions: [stored.unchanged],
        // A worker of any release aborts the handler whose claim is gone, and cannot store its outcome.
        writes: [
          { type: 'delete', path: paths.claim(key) },
          { type: 'delete', path: paths.run(key) },
          putRecord(paths.ended(key), { id, attempt: run.attempt, node, endedAtMs: clock.wallMs(), ...outcome, run }),
        ],
      });
      if (committed) return true;
    }
    throw new ClusterError('conflict', `the run ${id} was not cancelled, because it changes too often: try again`);
  }

  async retry(job: Job, id: string, time: JobTime = {}): Promise<boolean> {
    const { name } = toContract(job);
    const paths = new JobPaths(name);
    const dueAtMs = this.#findDueAtMs(time, 'retry');
    const stored = await this.#find(paths, id);
    if (stored?.ended?.state !== 'failed') return false;
    const { key, unchanged } = stored;
    const { run } = stored.ended;
    if (run === undefined) {
      const text = `an earlier release has ended the run ${id} of ${name}, and kept no input: start it with a new id`;
      throw new ClusterError('incompatible', text, { ran: false });
    }
    const { committed } = await this.#deps.registry.commit({
      conditions: [unchanged, ...absent(paths.run(key), ...fullMarks(paths, dueAtMs))],
      writes: [
        { type: 'delete', path: paths.ended(key) },
        putRecord(paths.run(key), { ...run, ...createRun(id, run.input), dueAtMs }),
      ],
    });
    if (committed || (await this.#read(paths, key))?.unchanged.revision !== unchanged.revision) return committed;
    throw overloaded(name, dueAtMs);
  }

  wait<Result>(
    job: string | JobContract<unknown, Result, unknown, unknown>,
    id: string,
    options?: JobWaitOptions,
  ): Promise<JobStatus<Result>>;
  async wait(job: Job, id: string, options: JobWaitOptions = {}): Promise<JobStatus> {
    const { registry, clock } = this.#deps;
    const { name } = toContract(job);
    const path = new JobPaths(name).ended(keyOf(id));
    const { waitMs, signal } = readOptions(waitFields, options, { of: 'wait' });
    const undo: (() => void)[] = [];
    const ended = new Promise<RegistryEntry>((resolve, reject) => {
      const late = `the run ${id} of ${name} has not ended within ${waitMs} ms: ask for its status`;
      undo.push(clock.setTimer(after(clock.now(), waitMs), () => reject(new ClusterError('deadline-exceeded', late))));
      if (signal !== undefined) undo.push(onAbort(signal, reject));
      const watch = registry.watch(path).subscribe({
        next: (event) => {
          const entry = event.type === 'snapshot' ? event.entries[0] : event.changes.find((one) => one.type === 'put');
          if (entry !== undefined) resolve(entry);
        },
        error: reject,
        complete: () => reject(new ClusterError('stopped', 'the node has stopped')),
      });
      undo.push(() => watch.unsubscribe());
    });
    try {
      return endedToStatus(read(await ended, findEnded));
    } finally {
      for (const step of undo) step();
    }
  }

  /** Takes no new runs, and resolves when the running handlers have ended. It aborts none, and has no deadline. Never rejects. */
  async drain(): Promise<void> {
    await Promise.all(Array.from(this.#workers.values(), (worker) => worker.drain()));
  }

  async stop(): Promise<void> {
    await Promise.all(Array.from(this.#workers.values(), (worker) => worker.stop()));
  }

  /** `undefined` if the run may begin now. */
  #findDueAtMs(time: JobTime, of: string): number | undefined {
    const { delayMs, at } = readOptions(timeFields, time, { of });
    if (delayMs !== undefined && at !== undefined) {
      throw new ClusterError('invalid-options', 'give delay or at, not both');
    }
    const nowMs = this.#deps.clock.wallMs();
    const dueAtMs = at === undefined ? nowMs + (delayMs ?? 0) : Number(at);
    return dueAtMs > nowMs ? dueAtMs : undefined;
  }

  /** A list shows a run by the schedule with its id, so that id must find it. */
  async #find(paths: JobPaths, id: string): Promise<StoredRun | undefined> {
    const stored = await this.#read(paths, keyOf(id));
    if (stored !== undefined) return stored;
    const newest = await this.#read(paths, scheduledKey);
    const scheduled = newest?.info.id === id ? newest : await this.#readEnded(paths, scheduledKey);
    return scheduled?.info.id === id ? scheduled : undefined;
  }

  async #read(paths: JobPaths, key: string): Promise<StoredRun | undefined> {
    // In this order, a run that ends or starts again between two reads is found.
    return (await this.#readOpen(paths, key)) ?? (await this.#readEnded(paths, key)) ?? this.#readOpen(paths, key);
  }

  async #readOpen(paths: JobPaths, key: string): Promise<StoredRun | undefined> {
    const path = paths.run(key);
    const [entry, claim] = (await this.#deps.registry.list(path)).entries;
    if (entry?.path !== path) return undefined;
    const open = read(entry, findRun);
    return { key, unchanged: { path, revision: entry.revision }, open, info: runToInfo(open, claim?.value) };
  }

  async #readEnded(paths: JobPaths, key: string): Promise<StoredRun | undefined> {
    const entry = await this.#deps.registry.get(paths.ended(key));
    if (entry === undefined) return undefined;
    const ended = read(entry, findEnded);
    return { key, unchanged: { path: entry.path, revision: entry.revision }, ended, info: endedToInfo(ended) };
  }
}

function pathsOf(job: Job): JobPaths {
  return new JobPaths(toContract(job).name);
}

function absent(...paths: readonly string[]): readonly RegistryCondition[] {
  return paths.map((path) => ({ path, revision: 0 }));
}

/** A delayed run needs capacity of both kinds, or runs that become due could grow without a limit. */
function fullMarks({ full, fullOfDelayed }: JobPaths, dueAtMs: number | undefined): readonly string[] {
  return dueAtMs === undefined ? [full] : [full, fullOfDelayed];
}

function overloaded(name: string, dueAtMs: number | undefined): ClusterError {
  const limits = `a job holds ${delayedSizeMax / 1e6} MB of delayed runs, and ${boardSizeMax / 1e6} MB of others`;
  const advice = dueAtMs === undefined ? 'try later, or raise concurrency' : `${limits}; try later, or cancel some`;
  return new ClusterError('overloaded', `too many runs of ${name} wait: ${advice}`, { ran: false });
}

function withoutInput({ input: _input, ...status }: JobInfo): JobStatus {
  return status;
}

function keyOf(id: string): string {
  checkName('the id of a run', id, 128);
  return idToKey(id);
}

function read<T>({ path, value }: RegistryEntry, find: (text: string) => T | undefined): T {
  const record = find(value);
  if (record !== undefined) return record;
  throw new ClusterError('incompatible', `${path} has an unknown format: upgrade this node, or delete the key`);
}
