import { ClusterError } from '../../core/errors.js';
import type { NodeJobs } from './node-jobs.js';
import type { Jobs } from './api.js';
import type { Registry } from '../../state/registry/api.js';
import type { NodeEnvironment } from '../../node/environment.js';
import type { ResolvedNodeOptions } from '../../node/options/node-options.js';

/** Loads the module of jobs at its first use: other programs do not pay for it. */
export class LazyJobs implements Jobs {
  readonly #start: () => Promise<NodeJobs>;
  #loading: Promise<NodeJobs> | undefined;
  #isStopped = false;

  readonly define: Jobs['define'] = async (name, options, run) => {
    if (this.#isStopped) throw new ClusterError('stopped', 'the node has stopped');
    return (await this.#load()).define(name, options, run);
  };
  readonly start: Jobs['start'] = async (...input) => (await this.#load()).start(...input);
  readonly status: Jobs['status'] = async (...input) => (await this.#load()).status(...input);
  readonly wait: Jobs['wait'] = async (...input) => (await this.#load()).wait(...input);

  constructor({ modules, clock, logger, metrics }: NodeEnvironment, options: ResolvedNodeOptions, registry: Registry) {
    this.#start = async () => {
      const loaded = modules ?? (await import('./node-jobs.js'));
      return new loaded.NodeJobs({
        nodeName: options.name,
        drainMs: options.drainMs,
        registry,
        clock,
        logger,
        metrics,
      });
    };
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await (await this.#loading)?.stop();
  }

  #load(): Promise<NodeJobs> {
    this.#loading ??= this.#start();
    return this.#loading;
  }
}
