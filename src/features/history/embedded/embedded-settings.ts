import { tenantHistoriesMax } from '../../../cluster/access/tenant.ts';
import { cautiousMs } from '../../../base/time/cautious-time.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { StreamSource } from '../../../state/streams/api.ts';
import type { HistoryDefinition } from '../history-definition.ts';
import type { HistoryIntake } from '../intake/history-intake.ts';
import { historyTopics } from '../intake/history-topics.ts';
import { openIntake } from '../intake/open-intake.ts';
import type { LeaderParts } from './leader-parts.ts';
import { dayOf } from './machine/manifest.ts';
import { firstRetainedDay } from './machine/plan-job.ts';
import { findStoreSizes, type StoreSizes } from './store-sizes.ts';
import { findStoredRetention } from '../stored-retention.ts';

/**
 * What an embedded history (one that is stored on the nodes) records, and for how long. Its inbox is the stream that
 * records events until they are compacted. The settings MUST be the same on all nodes.
 */
export interface EmbeddedSettings extends Pick<LeaderParts, 'keepMs' | 'keepSummariesMs' | 'findRetentionWithGrace'> {
  readonly name: string;
  /** Converts a recorded event to the readings and timeline entries to store. */
  readonly eventToRows: HistoryIntake['eventToRows'];
  /** Topic patterns that the inbox records. */
  readonly topics: readonly string[];
  /** Size at which the inbox rejects records. */
  readonly inboxBytesMax: number;
  /** Streams of edges that the inbox collects. */
  readonly sources?: readonly StreamSource[];
  /** @defaultValue derived from the heap limit of this process */
  readonly sizes?: StoreSizes;
}

/** Derives the settings from a history's definition. `owns` returns whether the history currently records a product. */
export function toEmbeddedSettings(
  host: FeatureHost,
  definition: HistoryDefinition & { readonly owns: (product: string) => boolean },
): EmbeddedSettings {
  const { name, tenant, products, settings, owns } = definition;
  const { keepMs, keepSummariesMs, inboxBytesMax } = settings;
  // The callback returns true for an event that is too old to be stored. `timeMs` is the event's own time, and
  // `recordedMs` is when the inbox recorded it. A report still counts in the hourly summaries after raw readings have
  // expired, so the longer `keepSummariesMs` applies to it.
  const intake = openIntake(host, { name, tenant, owns }, (kind, timeMs, recordedMs) => {
    // `recordedMs` may come from a clock that was ahead, which would make valid events look too old. `cautiousMs` is
    // the current time, in a form that is safe for deleting data.
    const nowMs = Math.min(recordedMs, cautiousMs(host.parts.clock));
    const retentionField = kind === 'report' ? 'keepSummariesMs' : 'keepMs';
    if (dayOf(timeMs) >= firstRetainedDay(nowMs, settings[retentionField])) return false;
    // The event is older than the configured retention. If that was shortened recently, the previous one still applies
    // for a grace period, and `findStoredRetention` returns it.
    return dayOf(timeMs) < firstRetainedDay(nowMs, findStoredRetention(host, definition)[retentionField]);
  });
  // The history of a tenant gets only a share of the heap.
  const heapBytes = tenant === undefined ? undefined : host.environment.readHeap?.().limitBytes;
  return {
    name,
    topics: historyTopics({ tenant, products }),
    keepMs,
    keepSummariesMs,
    findRetentionWithGrace: () => findStoredRetention(host, definition),
    inboxBytesMax,
    ...(heapBytes !== undefined && { sizes: findStoreSizes(heapBytes / tenantHistoriesMax) }),
    eventToRows: intake.eventToRows.bind(intake),
  };
}
