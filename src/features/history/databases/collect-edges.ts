import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { StreamSettings, StreamSource } from '../../../state/streams/api.ts';
import type { NodeStreams } from '../../../state/streams/api/engine.ts';
import { streams as streamsFeature } from '../../../state/streams/feature.ts';
import type { RecordedEvent } from '../intake/history-intake.ts';
import { setStream } from './set-stream.ts';
import { builtIn } from '../../../cluster/bus/subscribe-options.ts';

export interface EdgeCollection {
  readonly history: string;
  readonly topics: readonly string[];
  /** Passes an event to the history's bridge. Resolves when it is in the bridge's queue. */
  readonly send: (event: RecordedEvent) => Promise<void>;
}

const baseSettings: StreamSettings = { retention: { untilAcknowledged: true }, whenFull: 'refuse' };
/**
 * Retry policy of the consumer. While the bridge's queue is full or unavailable, every record fails. The retries last
 * about three days, so that such an outage does not make the consumer drop records.
 */
const retry = { attempts: 1000, backoff: '1s', backoffMax: '5m' } as const;

/**
 * On a hub, feeds the device reports of its edges into a history that is stored in an external database. They travel in
 * three steps:
 * 1. An edge that has a history of the same name on its own disks records them in the stream `history.NAME.inbox`.
 * 2. The hub's stream `history.NAME.edges` lists those streams as its `sources`, so the edges upload their records to
 *    it.
 * 3. A consumer passes each record to the bridge that writes to the database. The bridge cannot read a stream itself,
 *    because it only subscribes to the bus.
 *
 * Resolves with a function that stops the consumer on this node.
 */
export async function forwardEdgeReports(
  host: FeatureHost,
  { history, topics, send }: EdgeCollection,
): Promise<() => Promise<void>> {
  const { streams } = await host.use(streamsFeature);
  await defineHubStream(streams, history, [{ edge: '*', stream: `history.${history}.inbox`, topics }]);
  const consumer = (await streams.open(hubStreamName(history))).consumer('database', { retry });
  // `builtIn` marks the handler as part of scalebus itself. `outsideCalls` detaches it from any RPC call in progress.
  const options = { concurrency: 1000, [builtIn]: true };
  return outsideCalls(async () =>
    consumer.handle(({ topic, value, timeMs }) => send({ topic, value, timeMs }), options),
  );
}

/** Stops the edges from sending to this history. Records that were already collected stay in the stream. */
export async function stopEdgeUploads(host: FeatureHost, history: string): Promise<void> {
  const { streams } = await host.use(streamsFeature);
  if (streams.definitionOf(hubStreamName(history)) !== undefined) await defineHubStream(streams, history, []);
}

async function defineHubStream(streams: NodeStreams, history: string, sources: readonly StreamSource[]): Promise<void> {
  await setStream(streams, hubStreamName(history), sources.length === 0 ? baseSettings : { ...baseSettings, sources });
}

function hubStreamName(history: string): string {
  return `history.${history}.edges`;
}
