import { must } from '../../base/assert.ts';
import { CancelSource, type CancelToken } from '../../base/cancel.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import { Alarm } from '../../base/time/alarm.ts';
import { createSerializer, type Serializer } from '../../base/time/serializer.ts';
import { within } from '../../base/time/waiting.ts';
import { Failover, type FailoverEffects } from './machine/failover.ts';
import type {
  BridgeContext,
  BridgeFailure,
  BridgeLink,
  BridgeMessage,
  BridgeServer,
  ReceivedMessage,
  WaitingRetained,
  WantedRetained,
} from './api/bridge.ts';
import type { RunningBridgeDeps } from './bridge-parts.ts';
import { StaleSessions } from './stale-sessions.ts';
import { traceBatch } from './send-spans.ts';
import type { BridgeFile } from './file/read-bridge.ts';

/**
 * The part of a bridge (one queue with its connection) that uses the link. `origin` distinguishes the bridge from those
 * of other clusters.
 */
export interface LinkOwner {
  readonly part: number;
  readonly origin: string;
  /** Undefined if the part has no subscriptions. */
  readonly deliver: ((batch: readonly ReceivedMessage[]) => Promise<void>) | undefined;
  /**
   * Finds the retained MQTT messages that are still queued for the server, so that a subscription can wait for them.
   */
  findRetained(selector: WantedRetained, cancel: CancelToken): Promise<WaitingRetained | undefined>;
  /** Counts messages that the connector resends by itself, such as when it splits a batch. */
  readonly onRepeated: (count: number) => void;
  onOpen(): void;
  /** Called when the link has closed. Batches in flight will get no response. */
  onClosed(): void;
}

/** What the connector has last said that it is waiting for, such as a locked table. It is added to a timeout error. */
interface WaitStatus {
  description?: string;
}

/**
 * One link to a server, from the start of connecting until it closes. `inFlight` has its sends and deliveries in
 * flight.
 */
interface Attempt extends WaitStatus {
  readonly server: number;
  readonly cancel: CancelSource;
  readonly inFlight: Set<Promise<unknown>>;
  link?: BridgeLink;
  isLeaving?: boolean;
  hasSent?: boolean;
}

const closeTimeoutMs = 1000;
const retryAfterMaxMs = 3_600_000;

/** Returns the delay that a server has requested, or 0. */
function findRetryAfterMs(cause: unknown): number {
  const pauseMs = readField(readField(cause, 'details'), 'retryAfterMs');
  return typeof pauseMs === 'number' && pauseMs > 0 ? Math.min(pauseMs, retryAfterMaxMs) : 0;
}

/**
 * Keeps one part of a bridge connected to one of the bridge's servers, which are listed in order of preference. A link
 * is such a connection, as the connector for that kind of server opens it. This class is the driver of the `Failover`
 * state machine: it keeps one link open, and probes higher-priority servers in order to fail back. `PartRunner` creates
 * an instance whenever the part may connect, and stops it when it may not.
 *
 * `#attempt` is the current link. It is connecting (no `link` yet), open, or leaving (`isLeaving`), in which case no
 * new batch is sent and work in flight may finish. Any error of a send, a delivery or the connection fails the whole
 * attempt, and `Failover` chooses the next server and the delay.
 *
 * Each attempt that ends calls `onClosed` once. Later errors of an attempt that is no longer current are ignored.
 */
export class ServerLinks {
  readonly failover: Failover;
  readonly #file: BridgeFile;
  readonly #deps: RunningBridgeDeps;
  readonly #owner: LinkOwner;
  readonly #alarm: Alarm;
  readonly #log: LimitedLog;
  readonly #staleSessions: StaleSessions;
  /** Runs probes and the ending of old sessions one at a time, if the connector requires that (`probesInTurn`). */
  readonly #serialize: Serializer;
  readonly #stopped = new CancelSource();
  readonly #effects: FailoverEffects = {
    connect: (server) => void this.#connect(server),
    probe: (server) => void this.#serialize(async () => (this.#stopped.cancelled ? undefined : this.#probe(server))),
    leave: () => void this.#leave(this.#file.sendTimeoutMs),
  };
  #attempt: Attempt | undefined;
  /** Number of consecutive links that failed after they had sent a batch. A usable response resets it. */
  #linksFailedAfterSending = 0;
  #lastError: string | undefined;

  /** Starts connecting immediately. */
  constructor(file: BridgeFile, deps: RunningBridgeDeps, owner: LinkOwner) {
    this.#file = file;
    this.#deps = deps;
    this.#owner = owner;
    this.failover = new Failover(file.servers.length, file.failover, deps.random);
    this.#log = new LimitedLog(deps.logger, deps.clock, 2 * file.servers.length);
    this.#serialize = file.connector.probesInTurn === true ? createSerializer() : (task) => task();
    this.#staleSessions = new StaleSessions(file, deps, (...args) => this.#endSession(...args), this.#serialize);
    this.#alarm = new Alarm(deps.clock, () => this.#tick());
    this.#tick();
  }

  /** Number of batches that may now be in flight. 0 if no link is open. */
  get batchesMax(): number {
    const { link, isLeaving } = this.#attempt ?? {};
    return link === undefined || isLeaving === true ? 0 : (link.batchesMax ?? 1);
  }

  /**
   * The error of the last link that failed. It is normally cleared when the next link opens. But if the link failed
   * after sending, a new connection does not show that writing works, so the error stays until a batch gets a response.
   */
  get lastError(): string | undefined {
    return this.#lastError;
  }

  /** Sends a batch. Either `onResponse` or `onClosed` follows. If `onResponse` throws, the server counts as failed. */
  send(batch: readonly BridgeMessage[], onResponse: (failures: readonly BridgeFailure[]) => void): void {
    const attempt = must(this.#attempt, 'the attempt of an open link');
    const link = must(attempt.link, 'an open link');
    const send = async (): Promise<void> => {
      attempt.hasSent = true;
      const sent = link.send(batch);
      const { bus, name } = this.#deps;
      const response =
        link.hasDeadlines === true ? sent : this.#within(this.#file.sendTimeoutMs, sent, attempt, 'no answer');
      const failures = await (bus.tracing === undefined ? response : traceBatch(bus.tracing, name, batch, response));
      if (this.#attempt === attempt && failures.length < batch.length) this.failover.delivered();
      onResponse(failures);
      // If the outcome of every message is unknown, the response does not show that the server works.
      if (failures[0]?.kind === 'unclear' && failures.length === batch.length) return;
      this.#linksFailedAfterSending = 0;
      this.#lastError = undefined;
    };
    this.#track(attempt, send());
  }

  /** Closes the link. Work in flight gets `drainMs` to finish. */
  async stop(drainMs: number): Promise<void> {
    this.#stopped.cancel();
    this.#alarm.stop();
    await this.#leave(drainMs);
  }

  #tick(): void {
    if (this.#stopped.cancelled) return;
    this.failover.tick(this.#deps.clock.now(), this.#effects);
    this.#alarm.set(this.failover.nextMs);
  }

  async #connect(server: number): Promise<void> {
    const { clock, logger } = this.#deps;
    const attempt: Attempt = { server, cancel: new CancelSource(), inFlight: new Set() };
    this.#attempt = attempt;
    const open = async (): Promise<void> => {
      const context = this.#context(attempt.cancel, (error) => this.#fail(attempt, error), attempt);
      attempt.link = await this.#file.connector.connect(await this.#resolveServer(server), context);
      if (this.#attempt !== attempt) await this.#close(attempt);
    };
    await this.#within(this.#file.connectTimeoutMs, open(), attempt, 'no connection').catch((error: unknown) =>
      this.#fail(attempt, error),
    );
    if (this.#attempt !== attempt || attempt.isLeaving === true) return;
    logger.info('a bridge is connected', this.#logFields(server));
    if (this.#linksFailedAfterSending === 0) this.#lastError = undefined;
    this.failover.connected(clock.now());
    this.#tick();
    this.#receive(attempt).catch((error: unknown) => this.#fail(attempt, error));
    this.#owner.onOpen();
    if (this.#file.connector.endSession !== undefined) {
      void this.#staleSessions.endSessionsBelow(server, attempt.cancel);
    }
  }

  /** Ends the bridge's session on a server that it no longer uses. Resolves with true if there was one. */
  async #endSession(previous: number, active: number, cancel: CancelToken): Promise<boolean> {
    const context = this.#context(cancel, () => undefined);
    return (
      (await this.#file.connector.endSession?.(
        await this.#resolveServer(previous),
        await this.#resolveServer(active),
        context,
      )) === true
    );
  }

  async #receive(attempt: Attempt): Promise<void> {
    const { deliver } = this.#owner;
    if (deliver === undefined) return;
    await attempt.link?.receive?.((batch) => {
      const delivered = deliver(batch);
      this.#track(attempt, delivered);
      return delivered;
    });
  }

  /** Tracks work in flight, and fails the attempt if the work rejects. */
  #track(attempt: Attempt, work: Promise<unknown>): void {
    attempt.inFlight.add(work);
    work.then(
      () => attempt.inFlight.delete(work),
      (error: unknown) => this.#fail(attempt, error),
    );
  }

  #fail(attempt: Attempt, cause: unknown): void {
    if (this.#attempt !== attempt) return;
    this.#attempt = undefined;
    const error = this.#file.secrets.describe(cause);
    this.#log.warn('a server of a bridge has failed; the messages stay in the queue', {
      ...this.#logFields(attempt.server),
      error,
    });
    this.#lastError = error;
    if (attempt.hasSent === true) this.#linksFailedAfterSending += 1;
    // `Failover` retries a server immediately if its link was open for a while. A server that timed out, or that keeps
    // failing its batches, must not get that retry just because it was slow to fail.
    const isUnresponsive = this.#linksFailedAfterSending > 1 || readField(cause, 'code') === 'deadline-exceeded';
    this.failover.failed(this.#deps.clock.now(), error, isUnresponsive, findRetryAfterMs(cause));
    attempt.cancel.cancel();
    void this.#close(attempt);
    this.#owner.onClosed();
    this.#tick();
  }

  /** Closes the current link in an orderly way, after giving work in flight `drainMs` to finish. */
  async #leave(drainMs: number): Promise<void> {
    const attempt = this.#attempt;
    if (attempt === undefined) return;
    attempt.isLeaving = true;
    // Batches that do not finish in time are sent again.
    if (drainMs > 0) await Promise.allSettled([within(this.#deps.clock, drainMs, Promise.all(attempt.inFlight))]);
    if (this.#attempt !== attempt) return;
    this.#attempt = undefined;
    this.#owner.onClosed();
    await this.#close(attempt);
    this.failover.left();
    this.#tick();
  }

  async #close({ link, cancel, server }: Attempt): Promise<void> {
    try {
      if (link !== undefined) await within(this.#deps.clock, closeTimeoutMs, link.close());
    } catch (error) {
      this.#deps.logger.debug('a link of a bridge did not close gracefully', {
        ...this.#logFields(server),
        error: this.#file.secrets.describe(error),
      });
    }
    cancel.cancel();
  }

  async #probe(index: number): Promise<void> {
    const { connector, connectTimeoutMs, secrets } = this.#file;
    const { clock } = this.#deps;
    const cancel = new CancelSource();
    const unlisten = this.#stopped.listen(() => cancel.cancel());
    const wait: WaitStatus = {};
    const probe = async (): Promise<undefined> => {
      const server = await this.#resolveServer(index);
      const context = this.#context(cancel, () => undefined, wait);
      await (connector.probe?.(server, context) ?? (await connector.connect(server, context)).close());
    };
    const error = await this.#within(connectTimeoutMs, probe(), wait, 'no answer').catch((cause: unknown) =>
      secrets.describe(cause),
    );
    unlisten();
    cancel.cancel();
    if (!this.#stopped.cancelled) this.failover.probed(clock.now(), index, error, this.#effects);
    this.#tick();
  }

  /** Resolves the address, credentials and TLS options of a server. It does not connect. */
  #resolveServer(index: number): Promise<BridgeServer> {
    const entry = must(this.#file.servers[index], 'a server of the list');
    return entry.open(this.#file.tlsSchemes.includes(entry.scheme));
  }

  /**
   * Limits the duration of `work`. `defaultMessage` begins the timeout error, unless the connector has described what
   * it waits for.
   */
  #within<Value>(timeoutMs: number, work: Promise<Value>, wait: WaitStatus, defaultMessage: string): Promise<Value> {
    return within(this.#deps.clock, timeoutMs, work, () => {
      const limit = `within ${timeoutMs} ms`;
      const text =
        wait.description === undefined ? `${defaultMessage} ${limit}` : `no answer ${limit}: ${wait.description}`;
      return new ClusterError('deadline-exceeded', text);
    });
  }

  #context(cancel: CancelToken, onLost: BridgeContext['onLost'], wait: WaitStatus = {}): BridgeContext {
    const { clock, logger } = this.#deps;
    const { parts, connectTimeoutMs, sendTimeoutMs } = this.#file;
    const { part, origin, onRepeated } = this.#owner;
    const dial: BridgeContext['dial'] = async (server, port) => {
      const connection = await this.#deps.dial(server, port, connectTimeoutMs);
      cancel.listen(() => connection.destroy());
      if (cancel.cancelled) throw new ClusterError('cancelled', 'the connection is no longer needed');
      return connection;
    };
    const findRetained: BridgeContext['findRetained'] = (selector) => this.#owner.findRetained(selector, cancel);
    const onWait = (description: string): void => void (wait.description = description);
    return {
      clock,
      logger,
      part,
      parts,
      origin,
      connectTimeoutMs,
      sendTimeoutMs,
      cancel,
      onLost,
      onWait,
      onRepeated,
      findRetained,
      dial,
    };
  }

  #logFields(server: number): Record<string, unknown> {
    return { bridge: this.#file.name, part: this.#owner.part, server: this.#file.servers[server]?.label };
  }
}
