import { createHash } from 'node:crypto';
import { connect, isIP } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type * as JetStream from '@nats-io/jetstream';
import type * as Nats from '@nats-io/transport-node';
import type { Resolved } from '../../../config/field.ts';
import { after } from '../../../base/clock.ts';
import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { textToBytes, utf8Length } from '../../../base/text.ts';
import { loadPeer } from '../../../io/nodejs/optional-peers.ts';
import type {
  BridgeContext,
  BridgeEnd,
  BridgeFailure,
  BridgeMessage,
  BridgeServer,
  ReceivedMessage,
} from '../api/bridge.ts';
import { firstHost, headersOf, hostToString, requireOneHost, requireString } from './clients.ts';
import { BatchOutcome, type Refusal } from './outcome.ts';
import { parseFields } from '../file/settings-group.ts';
import { jetstreamFields, jetstreamSubscriptionFields } from './options.ts';

interface Session {
  readonly nats: typeof Nats;
  readonly jetstream: typeof JetStream;
  readonly connection: Nats.NatsConnection;
  readonly context: BridgeContext;
  /** Options for every call of the JetStream API. */
  readonly apiOptions: { readonly domain?: string };
  readonly close: () => Promise<void>;
}

interface Setup extends Pick<Session, 'nats' | 'jetstream'> {
  readonly name: string;
  readonly options: Resolved<typeof jetstreamFields>;
}

/** One subscription of the bridge. `route` is its index in the bridge file. */
interface Subscription {
  readonly route: number;
  readonly subject: string;
  readonly stream: string | undefined;
  readonly consumer: string;
  readonly start: 'all' | 'new';
}

const unacknowledgedMax = 1000;
const ackWaitMs = 10_000;
/** Maximum length of a subject. The server closes the connection when a protocol line reaches 4096 bytes. */
const subjectBytesMax = 3900;
/** JetStream's error codes for a message and for headers that are too large. */
const tooLargeCodes = new Set<unknown>([10_054, 10_097]);

/**
 * The connector for NATS JetStream. It publishes with message ids, so that the server can drop duplicates, and reads
 * with durable consumers.
 *
 * Each link is one NATS connection. The client's own reconnect is disabled, because the bridge handles failover. The
 * messages of a batch are published concurrently, and each gets its own acknowledgement. A received message is
 * acknowledged only after `deliver` has resolved. Until then the server is regularly notified that it is still in
 * progress.
 */
export const jetstreamConnector: BridgeEnd = {
  async configure(plan) {
    requireOneHost(plan);
    const options = parseFields(plan.settings, jetstreamFields);
    const { start, domain } = options;
    const subscriptions = plan.subscriptions.map((item, route): Subscription => {
      const subject = requireString(item, 'remoteTopic', 'give a subject, such as orders.>');
      const hash = createHash('sha256').update(`${plan.name} ${subject}`).digest('hex').slice(0, 8);
      const { stream, consumer = `scalebus-${plan.name.replaceAll(/\W/g, '-')}-${hash}` } = parseFields(
        item,
        jetstreamSubscriptionFields,
      );
      return { route, subject, start: start === 'latest' ? 'new' : 'all', stream, consumer };
    });
    if (new Set(subscriptions.map(({ consumer }) => consumer)).size < subscriptions.length) {
      throw plan.settings.fault('subscription', 'give each item its own consumer');
    }
    const libraries = await loadPeer('nats', 'this bridge');
    const open = (server: BridgeServer, context: BridgeContext): Promise<Session> =>
      openSession({ ...libraries, name: plan.name, options }, server, context);
    return {
      async connect(server, context) {
        const session = await open(server, context);
        return {
          hasDeadlines: true,
          send: (batch) => publish(session, batch),
          async receive(deliver) {
            for (const source of subscriptions) await consume(session, source, deliver).catch(explainDomain(domain));
          },
          close: session.close,
        };
      },
      // The test only looks up the streams of subscriptions, as the running bridge does. It does not look up the
      // streams to which it would publish, because a login that only publishes may not have permission for that.
      async test(server, context) {
        const session = await open(server, context);
        for (const source of subscriptions) await findConsumer(session, source).catch(explainDomain(domain));
        await session.close();
        return undefined;
      },
    };
  },
};

async function openSession(
  { nats, jetstream, name, options: given }: Setup,
  server: BridgeServer,
  context: BridgeContext,
): Promise<Session> {
  const { credentials, domain, handshakeFirst } = given;
  const login =
    credentials === undefined
      ? toLogin(server)
      : { authenticator: nats.credsAuthenticator(textToBytes(`${await credentials()}\n`)) };
  const tls = handshakeFirst ? { rejectUnauthorized: true, ...server.tls } : server.tls;
  await waitForGreeting({ ...server, tls: handshakeFirst ? tls : undefined }, context);
  const connection = await nats.connect({
    servers: hostToString(firstHost(server, 4222)),
    name: `scalebus-${name}`,
    reconnect: false,
    noAsyncTraces: true,
    timeout: context.connectTimeoutMs,
    pingInterval: 5000,
    ...login,
    ...(tls === undefined ? {} : { tls: { ...tls, handshakeFirst } }),
  });
  let isClosed = false;
  const close = (): Promise<void> => {
    isClosed = true;
    return connection.close();
  };
  const onLost = (error: unknown): void => {
    if (!isClosed) context.onLost(error ?? new ClusterError('link-lost', 'NATS closed the connection'));
  };
  context.cancel.listen(() => void close().catch(onLost));
  connection.closed().then(onLost, onLost);
  return {
    nats,
    jetstream,
    connection,
    context: { ...context, onLost },
    apiOptions: domain === undefined ? {} : { domain },
    close: () => (connection.isClosed() ? close() : connection.flush().then(close)),
  };
}

/**
 * Returns an error handler that names the configured JetStream domain. For a wrong domain, the client library only
 * reports that JetStream is not enabled.
 */
function explainDomain(domain: string | undefined): (cause: unknown) => never {
  return (cause) => {
    if (domain === undefined || readField(cause, 'name') !== 'JetStreamNotEnabled') throw cause;
    throw new ClusterError('unavailable', `no JetStream answers in the domain ${domain}`, { cause });
  };
}

function toLogin({ username, password }: BridgeServer): { user?: string; pass?: string; token?: string } {
  if (username !== undefined && password !== undefined) return { user: username, pass: password };
  const token = username ?? password;
  return token === undefined ? {} : { token };
}

/**
 * Checks with a separate socket that the server sends its greeting (`INFO`). The client library cannot close its socket
 * before the greeting, so every attempt to connect to a hung server would leak one.
 */
function waitForGreeting(server: BridgeServer, { cancel }: BridgeContext): Promise<unknown> {
  const address = firstHost(server, 4222);
  const serverName = isIP(address.host) === 0 ? { servername: address.host } : {};
  const socket = server.tls === undefined ? connect(address) : connectTls({ ...address, ...serverName, ...server.tls });
  cancel.listen(() => socket.destroy());
  return new Promise((resolve, reject) => {
    socket.on('data', resolve).on('error', reject);
    socket.on('close', () => reject(new ClusterError('unavailable', 'NATS did not greet')));
  }).finally(() => socket.destroy());
}

async function publish(session: Session, batch: readonly BridgeMessage[]): Promise<BridgeFailure[]> {
  const { nats, jetstream, connection, context, apiOptions: api } = session;
  const client = jetstream.jetstream(connection, { ...api, timeout: context.sendTimeoutMs });
  const outcome = new BatchOutcome(batch, context);
  const items = outcome.encode((message) => {
    const headers = nats.headers();
    // Skip `Nats-` headers, which are commands. One of them deletes the messages of the stream.
    for (const [name, value] of headersOf(message, context)) {
      if (name === '' || /^nats-/i.test(name)) continue;
      // MQTT 5 allows any characters in header names and values, so they must be escaped.
      headers.set(name.replaceAll(/[^!-9;-~]+/g, encodeURIComponent), value.replaceAll(/[\r\n]+/g, encodeURIComponent));
    }
    return { subject: toSubject(message.topic), headers };
  });
  await Promise.all(
    items.map(async (item) => {
      const { subject, headers } = item.data;
      try {
        await client.publish(subject, item.message.payload, { msgID: item.message.id, headers });
      } catch (error) {
        outcome.fail([item], await toRefusal(session, error, subject));
      }
    }),
  );
  return outcome.failures();
}

function toSubject(topic: string): string {
  const subject = topic.replaceAll('/', '.');
  // Rejects system subjects (`$`), whitespace and control characters, and tokens that are empty or wildcards.
  const isInvalid = /^\$|[\s\p{Cc}]|(?:^|\.)[*>]?(?:\.|$)/u.test(subject) || utf8Length(subject) > subjectBytesMax;
  if (isInvalid) {
    throw new ClusterError(
      'invalid-topic',
      `${JSON.stringify(subject.slice(0, 100))} is not a subject that a bridge may publish to`,
    );
  }
  return subject;
}

/**
 * Classifies a publish error. Throws if it is an error of the connection and not of the message. With `needsWitness`,
 * the bridge only drops the message if others from the same item of `forwards` succeed. `unclear` means that either the
 * message or the server may be the cause.
 */
async function toRefusal(session: Session, error: unknown, subject: string): Promise<Refusal> {
  const reason = errorText(error);
  if (tooLargeCodes.has(readField(error, 'code')) || reason.includes('max_payload')) {
    return { kind: 'too-large', reason };
  }
  const isTimeout = error instanceof session.nats.TimeoutError;
  // The client reports `JetStreamNotEnabled` if nobody listens to the subject.
  if (isTimeout ? await hasNoStream(session, subject) : readField(error, 'name') === 'JetStreamNotEnabled') {
    return { kind: 'retry', needsWitness: true, reason: `no stream of JetStream has the subject ${subject}` };
  }
  if (/permissions violation for publish/i.test(reason)) return { kind: 'retry', needsWitness: true, reason };
  // The code is the same if the whole stream is full and if only this subject has reached its limit, so it does not
  // show whether other messages would succeed.
  if (readField(error, 'name') === 'JetStreamApiError') return { kind: 'unclear', reason };
  throw isTimeout
    ? new ClusterError('deadline-exceeded', `no answer within ${session.context.sendTimeoutMs} ms`)
    : error;
}

/**
 * True if no stream stores the subject. A publish to such a subject normally fails immediately, but it times out if an
 * ordinary NATS subscriber listens there. This check distinguishes that from an unresponsive server.
 */
async function hasNoStream(
  { jetstream, connection, context, apiOptions: api }: Session,
  subject: string,
): Promise<boolean> {
  const manager = await jetstream.jetstreamManager(connection, {
    ...api,
    checkAPI: false,
    timeout: context.connectTimeoutMs,
  });
  return manager.streams.find(subject).then(
    () => false,
    (error: unknown) => readField(error, 'name') === 'StreamNotFoundError',
  );
}

/**
 * Returns a set whose messages are regularly reported to the server as in progress. Otherwise it would redeliver all
 * messages that wait for a slow handler.
 */
function trackInProgress(
  { connection, context: { clock, cancel } }: Session,
  ackWaitNs = ackWaitMs * 1e6,
): Set<JetStream.JsMsg> {
  const waiting = new Set<JetStream.JsMsg>();
  const renew = (): void => {
    if (connection.isClosed()) return;
    for (const message of waiting) message.working();
    // Renew four times per acknowledgement timeout.
    cancelTimer = clock.setTimer(after(clock.now(), Math.max(100, ackWaitNs / 4e6)), renew);
  };
  let cancelTimer = clock.setTimer(clock.now(), renew);
  cancel.listen(() => cancelTimer());
  return waiting;
}

/** Looks up the stream and the consumer, without creating them. Rejects if the stream does not exist. */
async function findConsumer(
  { jetstream, connection, apiOptions: api }: Session,
  source: Subscription,
): Promise<{
  manager: JetStream.JetStreamManager;
  stream: string;
  existingConsumer: JetStream.ConsumerInfo | undefined;
}> {
  const manager = await jetstream.jetstreamManager(connection, { ...api, checkAPI: false });
  const stream = source.stream ?? (await manager.streams.find(source.subject));
  const existingConsumer = await manager.consumers.info(stream, source.consumer).catch((error: unknown) => {
    if (readField(error, 'code') !== jetstream.JetStreamApiCodes.ConsumerNotFound) throw error;
    return undefined;
  });
  return { manager, stream, existingConsumer };
}

async function consume(
  session: Session,
  source: Subscription,
  deliver: (batch: readonly ReceivedMessage[]) => Promise<void>,
): Promise<void> {
  const { context } = session;
  const { manager, stream, existingConsumer: known } = await findConsumer(session, source);
  const info =
    known ??
    (await manager.consumers.add(stream, {
      durable_name: source.consumer,
      filter_subject: source.subject,
      deliver_policy: source.start,
      ack_policy: 'explicit',
      ack_wait: ackWaitMs * 1e6,
      max_ack_pending: unacknowledgedMax,
    }));
  const messages = await manager
    .jetstream()
    .consumers.getConsumerFromInfo(info)
    .consume({ max_messages: unacknowledgedMax, abort_on_missing_resource: true });
  const waiting = trackInProgress(session, info.config.ack_wait);
  const read = async (): Promise<void> => {
    for await (const message of messages) {
      waiting.add(message);
      const delivered = deliver([toMessage(source.route, message)])
        .then(() => message.ack())
        .catch(context.onLost)
        .finally(() => waiting.delete(message));
      // A consumer that the user has created may have no limit on unacknowledged messages.
      if (waiting.size > unacknowledgedMax) await delivered;
    }
  };
  context.cancel.listen(() => messages.stop());
  read().then(context.onLost, context.onLost);
}

function toMessage(route: number, { subject, data, headers, info }: JetStream.JsMsg): ReceivedMessage {
  return {
    route,
    topic: subject.replaceAll('.', '/'),
    payload: data,
    // Include the time, because a stream of the same name on another server has the same sequence numbers.
    id: `${info.stream}-${info.streamSequence}-${info.timestampNanos}`,
    headers: Object.fromEntries(Array.from(headers ?? [], ([name, values]) => [name, values.join(', ')])),
  };
}
