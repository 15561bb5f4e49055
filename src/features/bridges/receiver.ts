import { markAsDerived, retainerHeader } from '../../cluster/access/system-names.ts';
import { metaHeader } from '../../cluster/rpc/context-meta.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError } from '../../base/errors.ts';
import { headersBytesMax, headersMax } from '../../base/limits.ts';
import { utf8Length } from '../../base/text.ts';
import { retryDelayMs } from '../../base/time/backoff.ts';
import { createSerializer } from '../../base/time/serializer.ts';
import { sleep } from '../../base/time/waiting.ts';
import {
  backHeader,
  backMark,
  fromHeader,
  idHeader,
  loopMark,
  readHops,
  readRouteMark,
  routeHeader,
  routeMarkToString,
  withoutHeaders,
} from './machine/marks.ts';
import { joinFingerprints } from './machine/past-forwards.ts';
import { findRouteAfterEdit } from './machine/route-traits.ts';
import { valueBytesMax } from '../../io/storage/machine/record-writer.ts';
import type { ReceivedMessage } from './api/bridge.ts';
import type { BusEvent, Receipt } from '../../cluster/bus/api.ts';
import type { Draft } from '../../cluster/bus/hooks.ts';
import type { StreamEvent } from '../../state/streams/api.ts';
import type { RunningBridgeDeps } from './bridge-parts.ts';
import type { DeadLetters } from './dead-letters.ts';
import type { BridgeFile } from './file/read-bridge.ts';
import { mayEndOwnLoop, type Route } from './file/read-routes.ts';

/**
 * Maximum number of messages that are published concurrently. It is small enough not to overflow the queue of a bus
 * subscriber that has the default options.
 */
const concurrencyMax = 256;
/** Size of the deduplication cache. It holds the most recent message ids, in two generations of this size. */
const idsMax = 50_000;
const retryDelayMaxMs = 2000;
/**
 * Size limits of a dead letter, which leave space for the bridge's own headers. A letter that does not fit would block
 * its subscription forever.
 */
const letterHeadersBytesMax = 32 * 1024;
const letterBytesMax = valueBytesMax - 1024;
const remoteTopicHeader = 'scalebus-remote-topic';

type MessageSource = 'server' | 'replay';

/** The result of publishing a message. Unless it is a string, the message must become a dead letter. */
type PublishResult = 'filtered' | 'published' | { readonly kind: 'unheard' | 'failed'; readonly reason: unknown };

/**
 * Publishes on the bus the messages that a bridge receives from the external server. Each part of the bridge (a queue
 * with its connection) has one receiver, to which the open connection passes its batches. The `route` of a message is
 * the index of its subscription in the bridge file.
 *
 * Batches are processed one at a time, and only while the node is ready to publish. Every message is either published,
 * dropped (filtered, looped back, or a duplicate of a recent id), or stored as a dead letter for a later replay.
 * `deliver` resolves only after that, so the connector can then acknowledge the batch to the server. A message that
 * nobody receives is *unheard*. It becomes a dead letter too, unless too many letters wait for a replay.
 *
 * With `ack: received`, publishing does not wait for the subscribers. Otherwise it waits until they have handled the
 * event, and the streams, rules and bridges that select the topic have stored it.
 */
export class Receiver {
  readonly #file: BridgeFile;
  readonly #deps: RunningBridgeDeps;
  readonly #deadLetters: DeadLetters;
  /**
   * The id of this bridge in the headers of the messages that it sends, by which it recognises them if they come back.
   */
  readonly #origin: string;
  readonly #recentIds = new BoundedMap<string, true>(idsMax);
  readonly #serialize = createSerializer();
  #clearWarning: (() => void) | undefined;
  #isStopped = false;

  constructor(file: BridgeFile, deps: RunningBridgeDeps, dead: DeadLetters, origin: string) {
    this.#file = file;
    this.#deps = deps;
    this.#deadLetters = dead;
    this.#origin = origin;
  }

  /** Resolves when the messages may be acknowledged to the server. */
  deliver(batch: readonly ReceivedMessage[]): Promise<void> {
    return this.#serialize(() => this.#deliverAll(batch, 'server'));
  }

  /** Publishes dead letters again. A letter that is still unheard, or whose subscription is gone, stays one. */
  async replay(letters: readonly StreamEvent[]): Promise<void> {
    const currentFingerprints = this.#file.subscriptions.map(({ traits }) => traits);
    const batch: ReceivedMessage[] = [];
    for (const letter of letters) {
      const { headers, value, key } = letter;
      // The subscriptions may have been edited since the letter was stored. Its mark has the fingerprints that they had
      // then, and the index of the letter's own subscription, from which `findRouteAfterEdit` finds the current index.
      // A letter without fingerprints keeps its index, and -1 marks a letter that must not be published.
      const { index, routeFingerprints: among } = readRouteMark(headers);
      const route =
        among === undefined || index < 0 ? index : findRouteAfterEdit(among.split(','), index, currentFingerprints);
      if (route === undefined) {
        await this.#deadLetters.add(
          letter,
          'its subscription was removed, or has changed too much: put it back as it was, and replay',
        );
        continue;
      }
      batch.push({
        route,
        topic: headers[remoteTopicHeader] ?? '',
        payload: value instanceof Uint8Array ? value : new Uint8Array(0),
        headers: withoutHeaders(headers, [routeHeader, remoteTopicHeader]),
        ...(key === undefined ? {} : { key }),
      });
    }
    await this.#serialize(() => this.#deliverAll(batch, 'replay'));
    this.#clearWarning?.();
  }

  stop(): void {
    this.#isStopped = true;
    this.#clearWarning?.();
  }

  async #deliverAll(batch: readonly ReceivedMessage[], source: MessageSource): Promise<void> {
    for (let start = 0; start < batch.length; start += concurrencyMax) {
      while (!this.#isStopped && !this.#deps.canPublish()) await sleep(this.#deps.clock, 100);
      this.#checkRunning();
      const messages = batch.slice(start, start + concurrencyMax);
      await Promise.all(messages.map((message) => this.#processMessage(message, source)));
    }
  }

  async #processMessage(message: ReceivedMessage, source: MessageSource): Promise<void> {
    const { received: counters } = this.#deps;
    const { topic, headers = {} } = message;
    // Only messages with the header `scalebus-id` are deduplicated. The ids that a server assigns are not used, because
    // the primary and a backup server could give the same id to different messages.
    const id = headers[idHeader] === undefined ? undefined : `${message.route} ${topic} ${headers[idHeader]}`;
    const route = this.#file.subscriptions[message.route];
    if (route === undefined) counters.filtered += 1;
    else if (readHops(headers).includes(loopMark(this.#origin, topic))) counters.looped += 1;
    else if (id !== undefined && !this.#remember(id)) counters.repeated += 1;
    else {
      const result = await this.#publish(route, message).catch(
        (reason: unknown) => ({ kind: 'failed', reason }) as const,
      );
      if (typeof result === 'string') {
        counters[result] += 1;
        return;
      }
      // Forget the id, or a replay would be skipped as a duplicate.
      this.#recentIds.delete(id ?? '');
      this.#checkRunning();
      // A replayed letter only replaces itself, so the limit does not apply to it.
      const isLimited = result.kind === 'unheard' && source === 'server';
      if (isLimited && !(await this.#deadLetters.hasRoomForUnheard())) this.#dropUnheard();
      else await this.#deadLetter(message, result.reason);
    }
  }

  #dropUnheard(): void {
    const { received, nodeHealth, log, name: bridge } = this.#deps;
    const stream = this.#deadLetters.name;
    received.unheard += 1;
    log.warn('a bridge drops messages that nobody receives, because too many dead letters wait', { bridge, stream });
    this.#clearWarning = nodeHealth.raise({
      check: 'bridge',
      kind: 'lost',
      subject: `bridge ${bridge}, stream ${stream}`,
      message: 'it drops incoming messages that nobody receives, because too many dead letters wait for a replay',
      remedy: `subscribe to their topics and use scalebus bridge replay ${bridge}, or exclude them with remoteTopic or where`,
    });
  }

  /** Maps a message and publishes it. */
  async #publish(route: Route, message: ReceivedMessage): Promise<PublishResult> {
    const { self, name, bus } = this.#deps;
    const { payload, key, unreadable } = message;
    if (unreadable !== undefined) throw new ClusterError('damaged', unreadable);
    const headers = toBusHeaders(message);
    const decoded = route.decode === undefined ? payload : route.decode(payload);
    const event: BusEvent = {
      topic: message.topic,
      value: decoded,
      headers,
      source: self,
      captures: { key: key ?? '', messageId: headers[idHeader] ?? '' },
    };
    if (route.where?.(event) === false) return 'filtered';
    const topic = route.topic(event);
    // These two headers prevent loops: this bridge does not forward the event, and no bridge sends it back to the
    // server and topic that it came from.
    headers[fromHeader] = loopMark(name, topic);
    const sourceServer = this.#findSourceServer(route);
    if (sourceServer !== undefined) headers[backHeader] = backMark(sourceServer, message.topic, topic);
    const defaultValue = topic.startsWith('/mqtt/') ? payload : decoded;
    const value = route.value === undefined ? defaultValue : route.value(event);
    const options = key === undefined ? { headers } : { headers, key };
    const receiverCount =
      this.#file.ack === 'received'
        ? countReceivers(bus.publish(topic, value, options))
        : await this.#publishDurably({ topic, value, options });
    return receiverCount > 0 ? 'published' : { kind: 'unheard', reason: `nobody subscribes to ${topic}` };
  }

  /**
   * Returns the id of the server to which no bridge may send this route's messages back. Returns `undefined` if they
   * may go back, because the route has a condition and a mapping, and so may be a deliberate loop that ends by itself.
   */
  #findSourceServer(route: Route): string | undefined {
    return mayEndOwnLoop(route) ? undefined : this.#file.serverId;
  }

  /**
   * Publishes, and retries until the event is stored or finally rejected. Only a rejection causes a
   * dead letter. Returns the number of receivers.
   */
  async #publishDurably({ topic, value, options }: Draft): Promise<number> {
    const { clock, newId, sinks } = this.#deps;
    const { ackTimeoutMs: timeoutMs, sending } = this.#file;
    const id = newId();
    for (let attempt = 0; ; attempt += 1) {
      const outcome = await sinks.keep(topic, value, { ...options, id, level: 'handled', timeoutMs });
      if (outcome.kind === 'kept') return outcome.reached;
      if (outcome.kind === 'refused') throw outcome.error;
      await sleep(clock, Math.min(retryDelayMaxMs, retryDelayMs(sending, attempt)));
      this.#checkRunning();
    }
  }

  async #deadLetter(message: ReceivedMessage, error: unknown): Promise<void> {
    const { self, name, received } = this.#deps;
    const { key, route, topic, payload } = message;
    // The message may have failed because of its headers, so only copy those that fit.
    let bytes = 0;
    const fitting = Object.entries(toBusHeaders(message))
      .filter((pair) => pair.every(fitsInHeader) && (bytes += utf8Length(pair.join(''))) <= letterHeadersBytesMax)
      .slice(0, headersMax - 1);
    // A truncated or unreadable message gets the route index -1, so a replay does not publish it.
    const isTruncated = payload.length > letterBytesMax;
    const among = joinFingerprints(this.#file.subscriptions);
    const mark = routeMarkToString({
      kind: 'received',
      index: isTruncated || message.unreadable !== undefined ? -1 : route,
      waitingNode: '',
      routeFingerprints: among,
    });
    const headers = { ...Object.fromEntries(fitting), [routeHeader]: mark, [remoteTopicHeader]: topic.slice(0, 2048) };
    const letter = {
      topic: `/bridge/${name}/received`,
      value: isTruncated ? payload.subarray(0, 1024) : payload,
      source: self,
      headers,
    };
    await this.#deadLetters.add(
      key !== undefined && fitsInHeader(key) ? { ...letter, key } : letter,
      this.#file.secrets.describe(error) +
        (isTruncated ? `; only the beginning of its ${payload.length} bytes is kept` : ''),
    );
    received.dead += 1;
  }

  /** Records an id. Returns false if it is a duplicate. Very long ids are not recorded, to limit the memory use. */
  #remember(id: string): boolean {
    if (this.#recentIds.has(id)) return false;
    if (id.length <= 512) this.#recentIds.set(id, true);
    return true;
  }

  #checkRunning(): void {
    if (this.#isStopped) throw new ClusterError('stopped', 'the bridge has stopped');
  }
}

function toBusHeaders({ id, headers }: ReceivedMessage): Record<string, string> {
  const all: Record<string, string> = id === undefined ? { ...headers } : { [idHeader]: id, ...headers };
  // This header names the account whose quota is charged for a retained message. Another system must not choose one.
  if (all[retainerHeader] !== undefined) delete all[retainerHeader];
  // This header carries the metadata of a call context, which only programs of this cluster may set.
  if (all[metaHeader] !== undefined) delete all[metaHeader];
  // A reply often has the headers of the message that caused it, which may have come from an edge.
  markAsDerived(all);
  return all;
}

function countReceivers({ local, nodes, groups }: Receipt): number {
  return local + nodes + groups;
}

function fitsInHeader(text: string): boolean {
  return utf8Length(text) <= headersBytesMax;
}
