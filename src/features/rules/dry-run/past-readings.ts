import { toClusterTopic } from '../../../cluster/access/tenant-bus.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { stripTenantPrefixes } from '../../../base/tenant-names.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { callWire } from '../../../host/operations/call-nodes.ts';
import type { HistoryPoint } from '../../history/api.ts';
import { HistoryIntake, historyWires, queryTimeoutMs } from '../../history/api/past-events.ts';
import { reportEnd } from '../attributes/attribute-names.ts';
import type { PastRequest } from './past-results.ts';
import { toHistoryOptions } from './past-events.ts';

export interface PastReadingsDeps extends Pick<PastRequest, 'scope' | 'tenant'> {
  readonly node: HostNode;
  /** If false, the readings are only counted, and not written to the history. */
  readonly shouldStore: boolean;
  /** Cancellation token of the caller, not of the run: the run's deadline must not abort a write. */
  readonly cancel: CancelToken;
  readonly note: (text: string) => void;
}

/** Maximum points per write. The history validates this many in a few milliseconds. */
const batchMax = 2000;

/**
 * Collects the readings that a rule derives, such as hourly averages, while stored events are replayed through it.
 * `rule fill` writes them to the history as points, and a dry run only counts them.
 */
export class PastReadings {
  /** Number of points written, or of points that would have been written if `stores` is false. */
  count = 0;
  readonly #deps: PastReadingsDeps;
  readonly #intake: HistoryIntake;
  readonly #queuedPoints: HistoryPoint[] = [];

  constructor(deps: PastReadingsDeps) {
    this.#deps = deps;
    this.#intake = new HistoryIntake({ tenant: deps.tenant, onDrop: (_topic, _count, why) => this.#noteDropped(why) });
  }

  /** True if `write` should be called now. */
  get isFull(): boolean {
    return this.#queuedPoints.length >= batchMax;
  }

  /** Converts a published event to the points that the history would have recorded at `timeMs`. */
  take(localTopic: string, value: unknown, timeMs: number): void {
    const { tenant, shouldStore: stores } = this.#deps;
    // The history records only topics below `/history/` and the reports of devices.
    if (!localTopic.startsWith('/history/') && !localTopic.endsWith(reportEnd)) return;
    const topic = tenant === undefined ? localTopic : toClusterTopic(tenant, localTopic);
    const { points } = this.#intake.eventToRows({ topic, value, timeMs });
    if (stores) this.#queuedPoints.push(...points);
    else this.count += points.length;
  }

  /** Writes the queued points. Rejects with `unauthorized` for a device outside the scope. */
  async write(): Promise<void> {
    const { node, scope, tenant, cancel } = this.#deps;
    while (this.#queuedPoints.length > 0) {
      const input = {
        points: this.#queuedPoints.splice(0, batchMax),
        skipsFaults: true,
        ...withoutUndefined({ scope, tenant }),
      };
      const { points, faults } = await callWire(node.rpc, historyWires.write, input, {
        ...toHistoryOptions(node, cancel),
        timeoutMs: queryTimeoutMs,
      });
      this.count += points;
      if (faults[0] !== undefined) this.#noteDropped(faults[0].message);
    }
  }

  #noteDropped(why: string): void {
    const { tenant, note } = this.#deps;
    note(`some readings are left out: ${tenant === undefined ? why : stripTenantPrefixes(tenant, why)}`);
  }
}
