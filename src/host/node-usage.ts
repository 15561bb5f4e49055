import { nameOf, Usage, type UsageRefusal } from '../cluster/access/usage.ts';
import { after } from '../base/clock.ts';
import { LimitedLog } from '../base/limited-log.ts';
import type { StateStore } from '../io/storage/state-store.ts';
import { healthOf } from './node-health.ts';
import { perNode } from './host-of.ts';
import { accessMetrics } from '../cluster/access/access-metrics.ts';

const recheckMs = 1000;
const remedy =
  'give that owner quotas, end its sessions, or give the node more memory (--max-old-space-size for its heap)';
const closedText = 'a connection was closed, because the heap stays near its limit';
const lossRemedy = 'raise the limit that the log names, or let the subscribers fetch their messages';

/**
 * Returns the node's `Usage`, which tracks what each login consumes, and refuses work above a quota or when the heap is
 * nearly full. An `owner` identifies such a login. This file connects the three events of `Usage` to the log, the
 * metrics and the health warnings:
 * - `onRefusal`: a request was refused.
 * - `onLoss`: MQTT messages that were already acknowledged were dropped at a limit.
 * - `onClosed`: a connection was closed to free heap.
 */
export const usageOf = perNode('usage', (host): Usage => {
  const { clock, logger, metrics, readHeap, readMemory, watchHeap } = host.environment;
  const log = new LimitedLog(logger, clock);
  let hasHeapWarning = false;
  const raiseHeapWarning = ({ owner, why }: UsageRefusal): void => {
    hasHeapWarning = true;
    const clear = healthOf(host).raise({ check: 'memory', kind: 'stopped', subject: 'heap', message: why, remedy });
    const check = (): void => {
      // Keep the warning raised, and check again, while the heap is too full to accept this owner's work, or the
      // owner's queues or the device records take too much of it.
      hasHeapWarning = usage.isShortOfHeap(owner) || usage.hasHeavyQueues(owner) || usage.hasHeavyRecords();
      if (hasHeapWarning && !host.stopRequested.cancelled) clock.setTimer(after(clock.now(), recheckMs), check);
      else clear();
    };
    check();
  };
  const onRefusal = (refusal: UsageRefusal): void => {
    const { limit, why } = refusal;
    accessMetrics.quotaRefusals.in(metrics, { limit }).add();
    log.warn('a client has reached a limit', { reason: why });
    if (limit === 'heap' && !hasHeapWarning) raiseHeapWarning(refusal);
  };
  let lostCount = 0;
  const onLoss = (reason: string): void => {
    lostCount += 1;
    const message = `acknowledged messages were dropped, ${lostCount} so far; the last one because ${reason}`;
    healthOf(host).raise({
      check: 'broker',
      kind: 'lost',
      subject: 'MQTT messages above a limit',
      message,
      remedy: lossRemedy,
    });
  };
  // A separate log, so that refusals cannot exhaust the rate limit for these lines.
  const closedConnectionLog = new LimitedLog(logger, clock, 5);
  const onClosed = (owner: string): void => {
    accessMetrics.heapClosed.in(metrics).add();
    closedConnectionLog.warn(closedText, { login: nameOf(owner), remedy });
    const why = `the node is near its heap limit, and closes connections of ${nameOf(owner)}`;
    if (!hasHeapWarning) raiseHeapWarning({ owner, limit: 'heap', why });
  };
  const readStoreSize = (): StateStore['size'] => host.storage?.state.size;
  const usage = new Usage({
    clock,
    readHeap,
    readMemory,
    readStore: readStoreSize,
    watchHeap,
    onRefusal,
    onLoss,
    onClosed,
  });
  return usage;
});
