import { onAbort } from '../../core/abort-listener.js';
import { after } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import { checkJson, checkName } from '../../core/stored-values.js';
import { checkFunction, checkOptionNames } from '../../core/option-checks.js';
import type { DefinedJob, JobHandler, JobOptions, Jobs, JobStart, JobStatus, JobWaitOptions } from './api.js';
import type { RegistryEntry } from '../../state/registry/api/registry-backend.js';
import type { JobsDeps } from './job-context.js';
import {
  createRun,
  findEnded,
  findRun,
  idToKey,
  JobPaths,
  putRecord,
  scheduledKey,
  valueBytesMax,
} from './job-records.js';
import { resolveJobSettings } from './job-settings.js';
import { JobWorker } from './job-worker.js';
import { read as readOptions } from '../../config/read.js';
import { waitFields } from './options.js';

const startNames = new Set(['id', 'input']);

/** The jobs of one node. */
export class NodeJobs implements Jobs {
  readonly #deps: JobsDeps;
  readonly #workers = new Map<string, JobWorker>();

  constructor(deps: JobsDeps) {
    this.#deps = deps;
  }

  async define<Input>(name: string, options: JobOptions, handler: JobHandler<Input>): Promise<DefinedJob> {
    const paths = pathsOf(name);
    const settings = resolveJobSettings(options, this.#deps.clock.wallMs());
    checkFunction('the handler of a job', handler);
    if (this.#workers.has(name)) throw new ClusterError('in-use', `this node has defined the job ${name} already`);
    const worker = new JobWorker({ ...this.#deps, name, paths, settings, handler }, () => this.#workers.delete(name));
    this.#workers.set(name, worker);
    return { stop: () => worker.stop() };
  }

  async start(name: string, run: JobStart): Promise<boolean> {
    const paths = pathsOf(name);
    checkOptionNames(run, startNames, 'start');
    const { id, input } = run;
    const key = keyOf(id);
    if (input !== undefined) checkJson('the input of a job', input, valueBytesMax);
    const { committed } = await this.#deps.registry.commit({
      conditions: [paths.run(key), paths.ended(key), paths.full].map((path) => ({ path, revision: 0 })),
      writes: [putRecord(paths.run(key), createRun(id, input))],
    });
    if (committed || (await this.status(name, id)) !== undefined) return committed;
    throw new ClusterError('overloaded', `too many runs of ${name} wait: try later, or raise concurrency`, {
      ran: false,
    });
  }

  async status(name: string, id?: string): Promise<JobStatus | undefined> {
    const { registry } = this.#deps;
    const paths = pathsOf(name);
    const key = id === undefined ? scheduledKey : keyOf(id);
    // In this order, a run that ends between the two reads is found.
    const [open, claim] = (await registry.list(paths.run(key))).entries;
    if (open?.path !== paths.run(key)) {
      const ended = await registry.get(paths.ended(key));
      return ended && read(ended, findEnded);
    }
    const run = read(open, findRun);
    const waiting: JobStatus = { id: run.id, state: 'waiting', attempt: run.attempt };
    return claim === undefined ? waiting : { ...waiting, state: 'running', node: claim.value };
  }

  async wait(name: string, id: string, options: JobWaitOptions = {}): Promise<JobStatus> {
    const { registry, clock } = this.#deps;
    const path = pathsOf(name).ended(keyOf(id));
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
      return read(await ended, findEnded);
    } finally {
      for (const step of undo) step();
    }
  }

  async stop(): Promise<void> {
    await Promise.all(Array.from(this.#workers.values(), (worker) => worker.stop()));
  }
}

function pathsOf(name: string): JobPaths {
  checkName('the name of a job', name, 64);
  return new JobPaths(name);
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
