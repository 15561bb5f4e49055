import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import type { NodeContexts } from '../../cluster/rpc/node-contexts.js';
import type { Metrics } from '../../io/metrics/api.js';
import type { Registry } from '../../state/registry/api.js';
import type { QueueCalls } from './stream/queue-calls.js';

export interface JobsDeps {
  readonly nodeName: string;
  readonly registry: Registry;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly calls: QueueCalls;
  readonly drainMs: number;
  readonly contexts?: NodeContexts | undefined;
}
