import type { Random } from '../../src/base/random.ts';
import type { ClusterNode } from '../../src/node/cluster-node.ts';
import type { Site } from './site.ts';

/** What a workload gets for one run. */
export interface WorkloadContext {
  readonly site: Site;
  /**
   * The same numbers on both sides of a comparison. Each concurrent activity MUST use its own `fork`, so that timing
   * cannot change who draws which number.
   */
  readonly random: Random;
  /** Appends to the observations under `key`. Their order counts, so use one key for each ordered sequence. */
  readonly record: (key: string, value: unknown) => void;
}

/** A workload during one run. */
export interface StartedWorkload {
  /** The application's code on a server. It is called at each start of each server. */
  serve?(node: ClusterNode): void | Promise<void>;
  /** Connects and defines what the day needs. No routine event happens before it resolves. */
  prepare?(): Promise<void>;
  /** The actions of the users, which should take about `dayMs`. */
  run(): Promise<void>;
  /** Records the final results, when the cluster has been quiet for a while. */
  finish?(): Promise<void> | void;
}

/**
 * One part of a user's day. It may use only the public API and the protocols. Its outcome MUST NOT depend on races, so
 * give each key one writer, and put the behaviour of a handler into its input.
 */
export interface Workload {
  /** Workloads of the same name get the same random numbers, so two variants of one workload do the same work. */
  readonly name: string;
  /** The YAML that is applied before the day, to the cluster and to the edge. */
  readonly resources?: string;
  readonly edgeResources?: string;
  /** Values for the inputs of the final queries, such as `{ stream: ['orders'] }`. */
  readonly subjects?: Readonly<Record<string, readonly string[]>>;
  /** Final queries that need several inputs, such as `jobs/info?name=mail&id=7`. */
  readonly queries?: readonly string[];
  start(context: WorkloadContext): StartedWorkload;
}

/** Simulated length of the busy part of a day. */
export const dayMs = 60_000;
