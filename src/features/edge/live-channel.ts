/**
 * Connects a `LiveLink` to an RSocket channel, on an edge and on its hub. A live link forwards bus events and requests
 * between the two clusters while they are connected, and stores nothing. The hub's first message, `start`, lists the
 * topic patterns that may cross it.
 */
import type { Access } from '../../cluster/access/api.ts';
import type { ServiceClient } from '../../cluster/rpc/service-types.ts';
import { type Outbox, receiveMessages, iterateOutbox } from './carry-messages.ts';
import { LiveLink, type LiveLinkParts } from './live-link.ts';
import type { EdgeMethods, FromEdge, FromHub, LiveStart } from './edge-contract.ts';
import type { CancelTimer } from '../../base/clock.ts';
import { every } from '../../base/time/every.ts';
import type { OldEdges } from './old-edges.ts';
import type { EdgeDirectory } from './directory/edge-directory.ts';
import { readStatus, sendStatus, type StatusParts } from './directory/edge-status.ts';
import { clockRequestMs, HubClock } from './outbox/hub-clock.ts';
import { OutboxReceiver } from './outbox/outbox-receiver.ts';
import { type OutboxParts, OutboxSender } from './outbox/outbox-sender.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { PushQueue } from '../../base/collections/push-queue.ts';

/**
 * Maximum number of messages queued for a slow peer. Further events are dropped, because live events are best-effort;
 * data that must arrive goes through streams.
 */
const queuedMax = 10_000;

/** Dependencies that both sides of a live link get from their node. */
type LiveParts = Pick<LiveLinkParts, 'bus' | 'logger' | 'edge' | 'metrics' | 'groupsOf' | 'quotas' | 'adaptRequest'>;

interface HubParts {
  readonly host: FeatureHost<{ readonly access: Access }>;
  readonly directory: EdgeDirectory;
  readonly oldEdges: OldEdges;
}

/** Runs the edge side of a live link until it ends. */
export async function runLive(
  client: ServiceClient<EdgeMethods>,
  { edgeParts, ...parts }: LiveParts & { readonly edgeParts: OutboxParts & StatusParts },
  signal: AbortSignal,
): Promise<void> {
  const queue = new PushQueue<FromEdge>();
  const hasCapacity = (): boolean => queue.size < queuedMax;
  let link: LiveLink | undefined;
  let outbox: OutboxSender | undefined;
  let stopStatus: CancelTimer | undefined;
  let hubClock: HubClock | undefined;
  let stopClockRequests: CancelTimer | undefined;
  const { clock } = edgeParts;
  const sentMs = clock.now();
  const start = ({ patterns, hubMs }: LiveStart): void => {
    const isInOutbox = (topic: string): boolean => outbox?.carries(topic) === true;
    const started = new LiveLink({ ...parts, patterns, send: (one) => queue.push(one), hasCapacity, isInOutbox });
    link = started;
    stopStatus = sendStatus(edgeParts, (status) => queue.push(status));
    hubClock = new HubClock({ sentMs, hubMs });
    stopClockRequests = every(clock, clockRequestMs, () => queue.push({ kind: 'clock', sentMs: clock.now() }));
    outbox = new OutboxSender(edgeParts, {
      publish: patterns.sent,
      hubClock,
      send: (event, entry) => started.sendFromOutbox(event, entry),
      // The outbox leaves half of the queue to the events that cannot wait.
      hasCapacity: () => queue.size < queuedMax / 2,
    });
  };
  try {
    await receiveMessages(client.live(queue, { signal }), (message) => {
      if (message.kind === 'start') start(message);
      else if (message.kind === 'receipt' || message.kind === 'retry') outbox?.receive(message);
      else if (message.kind === 'clock') hubClock?.add(message, clock.now());
      else link?.receive(message);
    });
  } finally {
    stopStatus?.();
    stopClockRequests?.();
    outbox?.stop();
    link?.stop();
    queue.end();
  }
}

/** Runs the hub side of a live link. The permissions of the edge's account determine what crosses it. */
export function serveLive(messages: AsyncIterable<FromEdge>, parts: LiveParts, hub: HubParts): AsyncIterable<FromHub> {
  return iterateOutbox(() => openLive(messages, parts, hub));
}

function openLive(messages: AsyncIterable<FromEdge>, parts: LiveParts, hub: HubParts): Outbox<FromHub> {
  const { host, directory, oldEdges } = hub;
  const { access } = host.options;
  const { clock } = host.environment;
  // The topic patterns on which the edge may publish, subscribe, respond to requests and send requests.
  const { publish, subscribe, answer: respond, request } = access.rightsOf(parts.edge);
  const queue = new PushQueue<FromHub>();
  // This clears the queue, because the error is delivered after the queued messages. An edge that has stopped reading
  // would never get that far, so their memory would never be freed.
  const fail = (error: ClusterError): void => {
    link.stop();
    queue.clear();
    queue.fail(error);
  };
  // Count the connection against the edge's quota. The callback closes it when the hub runs out of heap.
  const releaseQuota = parts.quotas?.connect((why) => fail(new ClusterError('overloaded', why)));
  // Patterns are from the point of view of one side, which forwards events on `sent` and requests on `asked`.
  const patterns = { sent: publish, asked: request };
  queue.push({ kind: 'start', patterns, hubMs: clock.now() });
  const principal = access.principalOf(parts.edge);
  const link: LiveLink = new LiveLink({
    ...parts,
    principal,
    outsiderErrors: host.clusterParts.rpc.outsiderErrors,
    outboxReceiver: new OutboxReceiver(host, {
      edge: principal,
      respond: (response) => queue.push(response),
      drop: (topic, error) => link.drop(topic, error),
    }),
    patterns: { sent: subscribe, asked: respond },
    send: (message) => queue.push(message),
    hasCapacity: () => queue.size < queuedMax,
  });
  // A refused edge retries every second, which must not change its state each time.
  let connection = oldEdges.isRefused(parts.edge) ? undefined : directory.connect(parts.edge);
  const releaseCheck = oldEdges.check(parts.edge, {
    onAccepted: () => void (connection ??= directory.connect(parts.edge)),
    onRefused: fail,
  });
  const sendClockReading = (message: unknown): void => {
    // The edge keeps its estimate until a later request gets a response.
    if (queue.size >= queuedMax) return;
    queue.push({ kind: 'clock', sentMs: Number(readField(message, 'sentMs')), hubMs: clock.now() });
  };
  const receive = (message: FromEdge): void => {
    if (!releaseCheck.admits(message)) return;
    if (message.kind === 'status') connection?.setStatus(readStatus(message));
    else if (message.kind === 'clock') sendClockReading(message);
    else link.receive(message);
  };
  // The link ends when the edge's messages end.
  void receiveMessages(messages, receive).then(
    () => queue.end(),
    () => queue.end(),
  );
  const close = (): void => {
    link.stop();
    releaseQuota?.();
    releaseCheck.stop();
    connection?.close();
  };
  return { queue, close };
}
