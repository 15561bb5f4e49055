import type { Principal } from '../../cluster/access/principal.js';
import { isLabelSelector } from '../../cluster/access/scope.js';
import { ClusterError } from '../../core/errors.js';
import { LimitedLog } from '../../core/limited-log.js';
import type { FeatureHost } from '../../host/feature.js';
import type { Codec } from '../../io/codec/api.js';
import type { StreamSource } from '../../state/streams/api.js';
import { type NodeStreams, prefixTopics, type Transfer } from '../../state/streams/api/engine.js';
import { askForLabels, knowsLabels } from '../devices/api/follow-labels.js';
import { screenRecords } from './screen-records.js';
import { checkSourceTopics } from './source-topics.js';

/** Who sends a transfer, and where it goes. */
interface Delivery {
  readonly edge: Principal;
  readonly stream: string;
  readonly sources: readonly StreamSource[];
}

/** Returns what stores the allowed records of an edge, reports the others, and resolves with the position behind all of them. */
export function createRecordIntake(
  host: FeatureHost<object>,
  streams: NodeStreams,
  decoder: Pick<Codec, 'decode'>,
): (transfer: Transfer, delivery: Delivery) => Promise<number> {
  const { logger, clock, metrics } = host.environment;
  const log = new LimitedLog(logger, clock);
  const counter = metrics.counter('scalebus_edge_refused_total', 'records of edges that this hub did not allow');
  return async (given, { edge, stream, sources }) => {
    checkSourceTopics(given, stream, sources);
    const { prefix, devices } = edge.scope;
    const { transfer, refused, topic } = screenRecords(given, edge, sources, decoder);
    // A refusal is final, and edges send what they have kept as soon as their hub starts.
    if (refused > 0 && devices?.selectors.some(isLabelSelector) === true && !knowsLabels(host)) {
      await askForLabels(host);
      throw new ClusterError('unavailable', 'the hub has not read the labels of its devices yet');
    }
    const position = await streams
      .hostOf(stream)
      .transfer(stream, prefix === undefined ? transfer : prefixTopics(transfer, prefix));
    if (refused > 0) {
      counter.add(refused);
      log.warn('records of an edge were left out, because they belong to other devices or to the system', {
        edge: edge.name,
        stream,
        count: refused,
        topic: topic?.slice(0, 200),
        todo: 'add the device to devices in the account, or name the topic of the system in topics of the source',
      });
    }
    return position;
  };
}
