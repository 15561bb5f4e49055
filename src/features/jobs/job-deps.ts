import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import type { NodeContexts } from '../../cluster/rpc/node-contexts.js';
import type { Metrics } from '../../io/metrics/api.js';
import type { Registry } from '../../state/registry/api.js';
import type { QueueCalls } from './stream/queue-calls.js';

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
