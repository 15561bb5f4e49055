import { outsideCalls } from '../../../cluster/rpc/call-scope.js';
import type { FeatureHost } from '../../../host/feature.js';
import type { StreamSettings, StreamSource } from '../../../state/streams/api.js';
import type { NodeStreams } from '../../../state/streams/api/engine.js';
import { streams as streamsFeature } from '../../../state/streams/feature.js';
import type { RecordedEvent } from '../intake/history-intake.js';
import { setStream } from './set-stream.js';
import { builtIn } from '../../../cluster/bus/subscribe-options.js';

export interface EdgeCollection {
  readonly history: string;
  readonly topics: readonly string[];
  /** Passes an event to the history's bridge. Resolves when it is in the bridge's queue. */
  readonly send: (event: RecordedEvent) => Promise<void>;
}

const baseSettings: StreamSettings = { retention: { untilAcknowledged: true }, whenFull: 'refuse' };
/**
 * Retry policy of the consumer. A queue that is full or unavailable rejects every record, so the attempts last for
 * three days.
 */
const retry = { attempts: 1000, backoff: '1s', backoffMax: '5m' } as const;

/**
 * On a hub, feeds the data of its edges into a history that is stored in an external database. An edge with an embedded
 * history of the same name records its reports in a stream, its inbox. This collects those inboxes into one stream of
 * the hub. The bridge that writes to the database only subscribes to the bus, so a consumer forwards the records to it.
 * Resolves with a function that stops the consumer on this node.
 */
export async function collectEdges(
  host: FeatureHost,
  { history, topics, send }: EdgeCollection,
): Promise<() => Promise<void>> {
  const { streams } = await host.use(streamsFeature);
  await define(streams, history, [{ edge: '*', stream: `history.${history}.inbox`, topics }]);
  const consumer = (await streams.open(nameOf(history))).consumer('database', { retry });
  const options = { concurrencyMax: 1000, [builtIn]: true };
  return outsideCalls(async () =>
    consumer.handle(({ topic, value, timeMs }) => send({ topic, value, timeMs }), options),
  );
}

/** Stops the edges from sending to this history. Records that were already collected stay in the stream. */
export async function stopCollectingEdges(host: FeatureHost, history: string): Promise<void> {
  const { streams } = await host.use(streamsFeature);
  if (streams.definitionOf(nameOf(history)) !== undefined) await define(streams, history, []);
}

async function define(streams: NodeStreams, history: string, sources: readonly StreamSource[]): Promise<void> {
  await setStream(streams, nameOf(history), sources.length === 0 ? baseSettings : { ...baseSettings, sources });
}

function nameOf(history: string): string {
  return `history.${history}.edges`;
}
