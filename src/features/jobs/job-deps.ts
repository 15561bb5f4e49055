import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { NodeContexts } from '../../cluster/rpc/node-contexts.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { Registry } from '../../state/registry/api.ts';
import type { QueueCalls } from './stream/queue-calls.ts';

/** The dependencies that all jobs of a node share. */
export interface JobsDeps {
  readonly nodeName: string;
  readonly registry: Registry;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Sends calls to the leader of the stream that stores a job's runs. */
  readonly calls: QueueCalls;
  /** Returns a random id for a run. */
  readonly createRunId: () => string;
  /** How long a stopping job waits for its handlers before it aborts them. */
  readonly drainMs: number;
  /** Carries headers and deadlines from the caller of `start` to the handler, and on to the handler's own calls. */
  readonly contexts?: NodeContexts | undefined;
}
