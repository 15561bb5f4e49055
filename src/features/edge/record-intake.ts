import type { Principal } from '../../cluster/access/principal.ts';
import { isLabelSelector } from '../../cluster/access/scope.ts';
import { ClusterError } from '../../base/errors.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import { SliceQueue } from '../../base/time/slices.ts';
import { partsBytesMax } from '../../base/limits.ts';
import { healthOf } from '../../host/node-health.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { usageOf } from '../../host/node-usage.ts';
import type { LaneCodec } from '../../io/codec/api.ts';
import type { StreamSource } from '../../state/streams/api.ts';
import { type NodeStreams, prefixTopics, type Transfer } from '../../state/streams/api/engine.ts';
import { ensureDirectory, knowsLabels } from '../devices/api/follow-labels.ts';
import { callLeader } from './call-leader.ts';
import { type Screened, screenRecords } from './screen-records.ts';
import { checkSourceTopics } from './source-topics.ts';
import { edgeMetrics } from './edge-metrics.ts';

/**
 * The sender and the destination of a transfer. `sources` are the entries of the stream's definition that allow this
 * edge to write to it.
 */
interface Delivery {
  readonly edge: Principal;
  readonly stream: string;
  readonly sources: readonly StreamSource[];
}

/**
 * Creates the function with which a hub stores a transfer: a range of records that an edge sends from one of its
 * streams to a stream of the hub. The function stores the allowed records, and reports the others in the log and in
 * metrics. It resolves with the sequence from which the edge must continue, which is after the dropped records too.
 */
export function createRecordIntake(
  host: FeatureHost<object>,
  streams: NodeStreams,
  codec: LaneCodec,
): (transfer: Transfer, delivery: Delivery) => Promise<number> {
  const { clock } = host.environment;
  const largeValueDecoder = codec.createDecoder(partsBytesMax);
  // Each value is validated by decoding it. Large values get their own decoder, which limits their parts.
  const decoders = { short: streams.parts.decoder, long: largeValueDecoder };
  const slices = new SliceQueue(clock);
  const reportDropped = createDropReporter(host);
  return async (received, delivery) => {
    const { edge, stream, sources } = delivery;
    checkSourceTopics(received, stream, sources);
    const { prefix, devices } = edge.scope;
    // The account may select its devices by label, which cannot be checked until the hub has loaded the labels.
    const isMissingLabels = devices?.selectors.some(isLabelSelector) === true && !knowsLabels(host);
    const findSizeError = (bytes: number): string | undefined => usageOf(host).findSizeRefusal(edge, bytes)?.why;
    const hasSizeMax = edge.quotas.messageBytesMax !== undefined;
    const work = screenRecords(received, edge, sources, hasSizeMax ? { ...decoders, findSizeError } : decoders);
    // Run the first slice immediately. Most transfers need only one, and must not queue behind a long one.
    const firstSlice = work.next();
    const screened = firstSlice.done === true ? firstSlice.value : await slices.run(work);
    // The edge never resends a record that was refused for lack of permission, so a wrong refusal would lose it. In two
    // cases the permission check may have been wrong, and the whole transfer fails so that the edge retries: the
    // account has changed, after which its old `Principal` refuses everything, or a hub that has just started does not
    // know the labels of the devices yet.
    if (edge.revoked.cancelled) throw new ClusterError('unavailable', `the account of edge ${edge.name} has changed`);
    if (screened.refused.count > 0 && isMissingLabels) {
      await ensureDirectory(host);
      throw new ClusterError('unavailable', 'the hub has not read the labels of its devices yet');
    }
    const transfer = prefix === undefined ? screened.transfer : prefixTopics(screened.transfer, prefix);
    const position = await callLeader(streams, stream, (leader) => leader.transfer(stream, transfer));
    reportDropped(screened, delivery);
    return position;
  };
}

/**
 * Creates the function that reports dropped records: `refused` ones had no permission, and `unreadable` ones could not
 * be decoded or were too large.
 */
function createDropReporter(host: FeatureHost<object>): (screened: Screened, delivery: Delivery) => void {
  const { logger, clock, metrics } = host.environment;
  const log = new LimitedLog(logger, clock);
  const counter = edgeMetrics.refused.in(metrics);
  return ({ refused, unreadable, unreadableReason }, { edge: { name: edge }, stream }) => {
    if (refused.count > 0) {
      counter.add(refused.count);
      log.warn('records of an edge were left out, because they belong to other devices or to the system', {
        edge,
        stream,
        count: refused.count,
        topic: refused.topic?.slice(0, 200),
        todo: 'add the device to devices in the account, or name the topic of the system in topics of the source',
      });
    }
    if (unreadable.count === 0) return;
    counter.add(unreadable.count);
    const [count, topic] = [unreadable.count, unreadable.topic?.slice(0, 200)];
    const remedy = 'let the edge record smaller values, or raise its quota';
    const fields = { edge, stream, count, topic, why: unreadableReason, todo: remedy };
    log.warn('records of an edge were left out, because this hub cannot decode them or they are too large', fields);
    const message = `a record on ${topic} was left out: ${unreadableReason}`;
    healthOf(host).raise({
      check: 'edge',
      kind: 'lost',
      subject: `records of edge ${edge} in stream ${stream}`,
      message,
      remedy,
    });
  };
}
