import { isIP } from 'node:net';
import type * as Redis from '@redis/client';
import { after } from '../../../base/clock.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { within } from '../../../base/time/waiting.ts';
import { loadPeer } from '../../../io/nodejs/optional-peers.ts';
import type {
  BridgeContext,
  BridgeEnd,
  BridgeFailure,
  BridgeLink,
  BridgeMessage,
  BridgePlan,
  BridgeServer,
  ReceivedMessage,
} from '../api/bridge.ts';
import { firstHost, headersOf, requireOneHost, requireString, forwardOf, toBuffer } from './clients.ts';
import { BatchOutcome } from './outcome.ts';
import { parseFields } from '../file/settings-group.ts';
import { redisFields, redisForwardFields, redisRouteFields } from './options.ts';

interface RedisSettings {
  readonly group: string;
  /** Where a new consumer group begins: `0` at the first entry, and `$` after the last one. */
  readonly start: '0' | '$';
  readonly forwards: readonly { readonly isChannel: boolean; readonly lengthMax: number | undefined }[];
  readonly subscriptions: readonly { readonly isChannel: boolean; readonly name: string }[];
}

interface Client {
  run<Reply>(...command: (string | Buffer)[]): Promise<Reply>;
  subscribe(pattern: string, listener: (payload: Buffer, channel: Buffer) => void): Promise<void>;
}

/** An entry of a stream. `fields` is `null` if the entry was deleted. */
type Entry = [id: Buffer, fields: Buffer[] | null];
type Deliver = (batch: readonly ReceivedMessage[]) => Promise<void>;

/** Matches errors of the whole server, which cause a failover. Any other error may be due to one key or entry. */
const serverError =
  /^(?:OOM|READONLY|LOADING|MISCONF|NOAUTH|BUSY|MASTERDOWN|NOREPLICAS|CLUSTERDOWN|MOVED|NOPERM(?!.*(?:key|channel)))\b/;
const readCount = '500';
const pingPeriodMs = 5000;
/** Entries that another consumer has not acknowledged for this long are claimed. */
const abandonedMs = 60_000;
/** Maximum size of the channel messages that wait for delivery. Redis channels have no backpressure. */
const waitingBytesMax = 32 * 1024 * 1024;

/** The bridge connector that writes to streams and channels of Redis or Valkey, and reads from them. */
export const redisConnector: BridgeEnd = {
  async configure(plan) {
    const settings = readSettings(plan);
    const redis = await loadPeer('redis', 'this bridge');
    return { connect: (server, context) => new RedisLink(redis, settings, server, context).open() };
  },
};

function readSettings(plan: BridgePlan): RedisSettings {
  const { name, settings, urls, forwards, subscriptions } = plan;
  requireOneHost(plan);
  if (!urls.every((url) => /:\/\/[^/?]+(?:\/\d*)?$/.test(url))) {
    throw settings.fault('server', 'give only the number of the database after the host, as in redis://cache/0');
  }
  const { group = `scalebus-${name}`, start } = parseFields(settings, redisFields);
  return {
    group,
    start: start === 'latest' ? '$' : '0',
    forwards: forwards
      .map((item) => parseFields(item, redisForwardFields))
      .map(({ mode, maxLength }) => ({ isChannel: mode === 'channel', lengthMax: maxLength })),
    subscriptions: subscriptions.map((item) => ({
      isChannel: parseFields(item, redisRouteFields).mode === 'channel',
      name: requireString(item, 'remoteTopic', 'give the key of a stream, or a pattern of channels'),
    })),
  };
}

/**
 * One link to a Redis server. It has one connection for sending, and one for each stream or channel pattern that it
 * reads, because those commands block their connection.
 *
 * The client's own reconnect is disabled. An error on any connection is reported through `onLost`, and `#closed` then
 * closes all of them.
 *
 * Streams are read through a consumer group, and entries are acknowledged only after `deliver` has resolved. Channels
 * have no acknowledgements, so the link fails if too many of their messages are waiting.
 */
class RedisLink {
  readonly #redis: typeof Redis;
  readonly #settings: RedisSettings;
  readonly #server: BridgeServer;
  readonly #context: BridgeContext;
  readonly #closed = new AbortController();
  #waitingBytes = 0;

  constructor(redis: typeof Redis, settings: RedisSettings, server: BridgeServer, context: BridgeContext) {
    this.#redis = redis;
    this.#settings = settings;
    this.#server = server;
    this.#context = context;
    context.cancel.listen(() => this.#closed.abort());
  }

  async open(): Promise<BridgeLink> {
    try {
      const client = await this.#connect();
      return {
        send: (batch) => this.#send(client, batch),
        receive: (deliver) => this.#receive(deliver),
        close: () => Promise.resolve(this.#closed.abort()),
      };
    } catch (error) {
      this.#closed.abort();
      throw error;
    }
  }

  readonly #onLost = (error: unknown): void => {
    if (!this.#closed.signal.aborted) this.#context.onLost(error);
  };

  async #connect(): Promise<Client> {
    const { tls, username, password, path } = this.#server;
    const address = firstHost(this.#server, 6379);
    const signal = AbortSignal.any([this.#closed.signal]);
    const socket = {
      ...address,
      signal,
      reconnectStrategy: false as const,
      connectTimeout: this.#context.connectTimeoutMs,
    };
    const client = this.#redis.createClient({
      RESP: 2,
      socket:
        tls === undefined
          ? socket
          : { ...socket, ...(isIP(address.host) === 0 ? { servername: address.host } : {}), ...tls, tls: true },
      database: Number(path.slice(1)),
      ...(username === undefined ? {} : { username }),
      ...(password === undefined ? {} : { password }),
    });
    client.on('error', this.#onLost);
    await client.connect();
    await client.ping();
    const options = { typeMapping: { [this.#redis.RESP_TYPES.BLOB_STRING]: Buffer } };
    return {
      run: (...command) => client.sendCommand(command, options),
      subscribe: (pattern, listener) => client.pSubscribe(pattern, listener, true),
    };
  }

  async #send(client: Client, batch: readonly BridgeMessage[]): Promise<BridgeFailure[]> {
    const outcome = new BatchOutcome(batch, this.#context);
    const sent = outcome
      .encode((message) => this.#toCommand(message))
      .map(async (item) => {
        try {
          await client.run(...item.data);
        } catch (error) {
          const reason = errorText(error);
          if (!(error instanceof this.#redis.ErrorReply) || serverError.test(reason)) throw error;
          // Each command has its own response, so the batch need not be bisected. With `needsWitness`, the bridge only
          // drops the message if others succeed, because the same error may hit all of them.
          outcome.fail([item], { kind: reason.startsWith('NOPERM') ? 'retry' : 'refused', needsWitness: true, reason });
        }
      });
    await Promise.all(sent);
    return outcome.failures();
  }

  #toCommand(message: BridgeMessage): (string | Buffer)[] {
    const { isChannel, lengthMax } = forwardOf(this.#settings.forwards, message);
    const payload = toBuffer(message.payload);
    if (isChannel) return ['PUBLISH', message.topic, payload];
    const fields = new Map<string, string | Buffer>(headersOf(message, this.#context))
      .set('key', message.key)
      .set('payload', payload);
    return [
      'XADD',
      message.topic,
      ...(lengthMax === undefined ? [] : ['MAXLEN', '~', String(lengthMax)]),
      '*',
      ...[...fields].flat(),
    ];
  }

  async #receive(deliver: Deliver): Promise<void> {
    const { subscriptions, group, start } = this.#settings;
    for (const [route, { isChannel, name }] of subscriptions.entries()) {
      // A bridge can be split into parallel parts, each with its own link. Each subscriber of a channel gets every
      // message, so only the first part subscribes.
      if (isChannel && this.#context.part > 0) continue;
      // Several subscriptions to one stream share the reader of the first one.
      if (!isChannel && this.#routesOf(name)[0] !== route) continue;
      const client = await within(
        this.#context.clock,
        this.#context.connectTimeoutMs,
        this.#connect(),
        'no connection',
      );
      this.#schedulePing(client);
      if (isChannel) {
        await client.subscribe(name, (payload, channel) =>
          this.#deliverChannelMessage({ route, topic: channel.toString(), payload }, deliver),
        );
        continue;
      }
      await client.run('XGROUP', 'CREATE', name, group, start, 'MKSTREAM').catch((error: unknown) => {
        // `BUSYGROUP` means that the group already exists.
        if (!errorText(error).startsWith('BUSYGROUP')) throw error;
      });
      this.#readStream(client, name, deliver).catch(this.#onLost);
    }
  }

  /** Returns the indexes of the subscriptions that read a stream. */
  #routesOf(stream: string): number[] {
    return this.#settings.subscriptions.flatMap(({ isChannel, name }, route) =>
      !isChannel && name === stream ? [route] : [],
    );
  }

  /** Pings the server periodically. Otherwise a hung server is indistinguishable from one without messages. */
  #schedulePing(client: Client): void {
    const { clock, sendTimeoutMs } = this.#context;
    clock.setTimer(after(clock.now(), pingPeriodMs), () => {
      if (this.#closed.signal.aborted) return;
      within(clock, 1000 + sendTimeoutMs, client.run('PING')).then(() => this.#schedulePing(client), this.#onLost);
    });
  }

  #deliverChannelMessage(message: ReceivedMessage, deliver: Deliver): void {
    // The constant estimates the overhead of a message in memory.
    const bytes = message.payload.length + 200;
    this.#waitingBytes += bytes;
    if (this.#waitingBytes <= waitingBytesMax) {
      deliver([message]).then(() => (this.#waitingBytes -= bytes), this.#onLost);
    } else {
      this.#onLost(
        new ClusterError('overflow', 'messages of a Redis channel were lost because they came too fast: use a stream'),
      );
    }
  }

  async #readStream(client: Client, stream: string, deliver: Deliver): Promise<void> {
    const { group } = this.#settings;
    const consumer = `part-${this.#context.part}`;
    const routes = this.#routesOf(stream);
    // Position `0` reads the entries that this consumer has received but not acknowledged, and `>` reads new ones.
    let position = '0';
    while (!this.#closed.signal.aborted) {
      const reply = await client.run<[[Buffer, Entry[]]] | null>(
        'XREADGROUP',
        'GROUP',
        group,
        consumer,
        'COUNT',
        readCount,
        'BLOCK',
        '1000',
        'STREAMS',
        stream,
        position,
      );
      const entries = reply?.[0][1] ?? [];
      // When idle, claim the abandoned entries of other consumers. They then count as unacknowledged entries of this
      // one.
      if (entries.length === 0) {
        const [, claimed] = await client.run<[Buffer, Buffer[]]>(
          'XAUTOCLAIM',
          stream,
          group,
          consumer,
          String(abandonedMs),
          '0',
          'COUNT',
          readCount,
          'JUSTID',
        );
        position = claimed.length > 0 ? '0' : '>';
        continue;
      }
      const existing = entries.filter(([, fields]) => fields !== null);
      if (existing.length < entries.length) {
        this.#context.logger.warn(
          `Redis deleted ${entries.length - existing.length} entries of ${stream} before they were confirmed`,
        );
      }
      await deliver(existing.flatMap((entry) => routes.map((route) => toMessage(route, stream, entry))));
      await client.run('XACK', stream, group, ...entries.map(([id]) => id));
    }
  }
}

/** Converts a stream entry. Without a field `payload`, the payload is a JSON object of all its fields. */
function toMessage(route: number, topic: string, [entryId, list]: Entry): ReceivedMessage {
  const fields = new Map(list?.flatMap((value, at) => (at % 2 === 0 ? [] : [[String(list[at - 1]), value] as const])));
  const payload = fields.get('payload');
  fields.delete('payload');
  const strings = Object.fromEntries(Array.from(fields, ([name, value]) => [name, value.toString()]));
  const id = `${topic}-${entryId.toString()}`;
  if (payload === undefined) return { route, topic, id, payload: Buffer.from(JSON.stringify(strings)) };
  const { key, ...headers } = strings;
  return { route, topic, id, payload, headers, ...(key === undefined ? {} : { key }) };
}
