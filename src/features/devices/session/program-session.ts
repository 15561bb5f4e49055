/**
 * The sessions that a program opens with `devices.connect`. A `ProgramClient` stands for one connection that the program
 * has accepted, and has a `ProgramSession` for its device and for each child.
 *
 * A session is open, closing or ended. While it is closing it takes nothing new, and its pending reports are still sent.
 * Once it has ended, `endError` is set and nothing more is published for its device, which may belong to another client.
 */
import { onAbort, unlessAborted } from '../../../base/abort-listener.ts';
import { CancelSource } from '../../../base/cancel.ts';
import { cloneData, findDataError, isPlainObject, notData } from '../../../base/data.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { logHandlerBug } from '../../../base/handler-bugs.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Logger } from '../../../base/logger.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import { toJson } from '../../../base/plain-json.ts';
import { utf8Length } from '../../../base/text.ts';
import type { Random } from '../../../base/random.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { endsInTime, nextTurn } from '../../../base/time/waiting.ts';
import type { Payer } from '../../../cluster/access/machine/quotas.ts';
import type { Resolved } from '../../../config/field.ts';
import { isRecord } from '../../../config/field-errors.ts';
import type { CloseReason, DeviceCommand, DeviceLogin, DeviceRef, MessageOutcome } from '../api/device.ts';
import {
  childSessionOptions,
  type DeviceHandlers,
  type DeviceSession,
  type DeviceSessionEnd,
  eventOptions,
  reportOptions,
  requestOptions,
} from '../api/device-session.ts';
import { movingMessage } from '../api/machine/reconnect-grace.ts';
import { nameToRef, refToName, toName } from '../directory/device-name.ts';
import type { CommandRequest, PreparedCommand } from './device-commands.ts';
import type { PublishedMessage } from './device-publisher.ts';
import { serveRequest } from './directory-requests.ts';
import type { InboxDeps } from './inbox-deps.ts';
import { type Outcome, outcomeOf, type Step } from './message-order.ts';
import { toOutput, toServiceRequest } from './named-requests.ts';
import { ReportQueue, type ReportSender } from './report-queue.ts';
import type { Envelope, SessionClient } from './session-client.ts';
import { SessionInbox } from './session-inbox.ts';

export interface ProgramDeps extends InboxDeps {
  readonly random: Random;
  readonly logger: Logger;
  /** The clients that have not ended. */
  readonly clients: Set<ProgramClient>;
  readonly isNodeStopping: () => boolean;
}

type EndReason = DeviceSessionEnd['reason'];
type OpenOptions = Resolved<typeof childSessionOptions>;

const endMessages: Readonly<Record<EndReason, string>> = {
  left: 'the program has closed the session',
  lost: 'the connection was lost',
  'taken-over': 'another connection has taken the device over',
  kicked: 'the device was kicked or removed',
  overloaded: 'the node is overloaded',
  stopping: 'the node stops',
};

/** Maximum wait of a stopping node for the pending reports of a session. */
const lastReportsMsMax = 5000;
const noEnvelope: Envelope = { topic: '', qos: 1, headers: {} };

/** One connection that a program has accepted. */
export class ProgramClient implements SessionClient, ReportSender {
  readonly clientId: string;
  readonly remote: string;
  /** The client gets its identity from `logIn`, which also limits it to that device and its children. */
  readonly user = undefined;
  readonly tenant: string | undefined;
  readonly payer: Payer;
  readonly inbox: SessionInbox;
  readonly queue: ReportQueue;
  readonly deps: ProgramDeps;
  readonly root: ProgramSession;
  /** By `product/id`. */
  #children: Map<string, ProgramSession> | undefined;
  #lastRefusal: { readonly outcome: MessageOutcome; readonly why: string } | undefined;

  constructor(deps: ProgramDeps, device: DeviceRef, options: OpenOptions & { readonly remote: string }, payer: Payer) {
    this.clientId = refToName(device);
    this.remote = options.remote;
    this.tenant = findTenant(device.product);
    this.payer = payer;
    this.deps = deps;
    this.inbox = new SessionInbox(deps, this);
    this.queue = new ReportQueue(deps, this);
    this.root = new ProgramSession(this, device, undefined, options);
    deps.clients.add(this);
  }

  allows(): boolean {
    return true;
  }

  /** Logs in, which takes the device over. */
  open(login: DeviceLogin, { signal }: OpenOptions): Promise<DeviceSession> {
    const onRefused = (reason: string): void => {
      const code = reason === 'bad-credentials' || reason === 'not-authorized' ? 'unauthorized' : 'unavailable';
      const message = `the login of ${this.clientId} was refused: ${reason}; the log of the device has the details`;
      this.root.end('kicked', message, new ClusterError(code, message));
    };
    return this.root.open(() => this.inbox.logIn(login, noEnvelope, onRefused), signal);
  }

  openChild(device: DeviceRef, options: OpenOptions): Promise<DeviceSession> {
    const via = this.root.ref;
    const child = new ProgramSession(this, device, via, options);
    if (child.device === this.clientId || findTenant(device.product) !== this.tenant) {
      throw new ClusterError('invalid-value', `${child.device} cannot be a child of ${this.clientId}`);
    }
    this.#children?.get(child.device)?.end('taken-over');
    (this.#children ??= new Map()).set(child.device, child);
    return child.open(() => this.inbox.accept({ kind: 'online', device, via }, noEnvelope), options.signal);
  }

  /** Runs a step after those of the earlier messages, and within the time slice of the tenant. */
  inOrder(step: () => Step): Outcome {
    const { order } = this.inbox;
    return order.tail === undefined && !order.isSliceUsedUp ? order.hold(step()) : order.enqueue(0, step);
  }

  publish(item: PublishedMessage, envelope: Envelope): Outcome {
    // The session of a child may end while the message waits, and the message must not open it again.
    return this.inOrder(() =>
      item.via !== undefined && this.find(item.device) === undefined ? 'retry' : this.inbox.accept(item, envelope),
    );
  }

  find(device: DeviceRef): ProgramSession | undefined {
    const name = refToName(device);
    return name === this.clientId ? this.root : this.#children?.get(name);
  }

  onRefused(outcome: MessageOutcome, why: string): void {
    this.#lastRefusal = { outcome, why };
  }

  toRefusal(outcome: MessageOutcome): ClusterError {
    const { why = outcome, outcome: cause } = this.#lastRefusal ?? {};
    if (outcome === 'not-authorized') return new ClusterError('unauthorized', why);
    if (outcome.endsWith('-invalid')) return new ClusterError('invalid-value', withoutCode(why));
    return new ClusterError(cause === 'overloaded' ? cause : 'unavailable', why);
  }

  onStuck(): void {
    this.root.end('overloaded', `its reports could not be stored: ${this.#lastRefusal?.why ?? 'no reason is known'}`);
  }

  onDeviceLost(device: DeviceRef, reason: string): void {
    // After the other reasons, such as `silent`, the next message brings the device online again.
    if (reason === 'moved' || reason === 'taken-over') this.find(device)?.end('taken-over');
    else if (reason === 'kicked') this.find(device)?.end('kicked', this.inbox.revokedWhy);
  }

  close(reason: CloseReason): void {
    this.root.end(reason === 'not-authorized' ? 'kicked' : reason, this.inbox.revokedWhy);
  }

  onSessionEnded(session: ProgramSession, { reason, message }: DeviceSessionEnd, error: ClusterError): void {
    if (session !== this.root) {
      this.#children?.delete(session.device);
      return;
    }
    for (const child of this.#children?.values() ?? []) child.end(reason, message);
    this.queue.rejectAll(error);
    this.deps.clients.delete(this);
    // The session layer may be in the middle of a takeover, which must finish first.
    void session.closed.then(() => this.inbox.close(reason));
  }
}

/** The session of one device. */
export class ProgramSession implements DeviceSession {
  readonly device: string;
  readonly closed: Promise<DeviceSessionEnd>;
  readonly ref: DeviceRef;
  /** The error of all messages that were not published before the end. */
  endError: ClusterError | undefined;
  readonly #client: ProgramClient;
  readonly #via: DeviceRef | undefined;
  readonly #commands: DeviceHandlers;
  readonly #resolveClosed: (end: DeviceSessionEnd) => void;
  /** Resolves when the program has the session. Commands wait for it, because their handlers may use the session. */
  #handedOver: Promise<unknown> | undefined;
  #closing: Promise<void> | undefined;
  #cleanups: Unlisten[] | undefined;

  constructor(client: ProgramClient, ref: DeviceRef, via: DeviceRef | undefined, { commands = {} }: OpenOptions) {
    const { promise, resolve } = Promise.withResolvers<DeviceSessionEnd>();
    this.device = refToName(ref);
    this.closed = promise;
    this.ref = ref;
    this.#client = client;
    this.#via = via;
    this.#commands = commands;
    this.#resolveClosed = resolve;
  }

  /** Brings the device online with `step`, and resolves with this session. */
  async open(step: () => Step, signal: AbortSignal | undefined): Promise<DeviceSession> {
    const client = this.#client;
    const handedOver = Promise.withResolvers<void>();
    this.#handedOver = handedOver.promise;
    try {
      const opening = Promise.resolve(client.inOrder(step));
      const outcome = await (signal === undefined ? opening : unlessAborted(opening, signal));
      // An exceeded quota has ended the session too, but only the refusal names it.
      if (outcome !== 'taken' && outcome !== 'not-authorized') throw client.toRefusal(outcome);
      if (this.endError !== undefined || outcome !== 'taken') throw this.endError ?? client.toRefusal(outcome);
      if (signal !== undefined) this.onEnd(onAbort(signal, () => void this.close()));
      return this;
    } catch (error) {
      this.#leave('lost');
      throw error;
    } finally {
      client.deps.clock.afterTurn(handedOver.resolve);
    }
  }

  onEnd(cleanup: Unlisten): void {
    if (this.endError === undefined) (this.#cleanups ??= []).push(cleanup);
    else cleanup();
  }

  async report(properties: Readonly<Record<string, unknown>>, options?: unknown): Promise<void> {
    const { time: timeMs, partial, id, signal } = reportOptions.read('session.report', options);
    const item = {
      kind: 'report',
      device: this.ref,
      via: this.#via,
      timeMs,
      partial,
      properties: toProperties(properties),
    } as const;
    await this.#publish(item, id, signal);
  }

  async event(name: string, data?: unknown, options?: unknown): Promise<void> {
    const { time: timeMs, id, signal } = eventOptions.read('session.event', options);
    const item = {
      kind: 'event',
      device: this.ref,
      via: this.#via,
      timeMs,
      event: checkName(name),
      data: toData(data),
    } as const;
    await this.#publish(item, id, signal);
  }

  #publish(item: PublishedMessage, id: string | undefined, signal: AbortSignal | undefined): Promise<void> {
    const pauseMs = this.#take(item.kind === 'report' ? item.properties : item.data, signal);
    const { queue, deps } = this.#client;
    const publishing = queue.add({ item, id, pausesUntilMs: pauseMs && deps.clock.now() + pauseMs, session: this });
    return signal === undefined ? publishing : unlessAborted(publishing, signal);
  }

  /** Counts a message against the quotas, and returns how long they hold the next one back. Throws if it is refused. */
  #take(value: unknown, signal: AbortSignal | undefined): number {
    const client = this.#client;
    if (signal?.aborted === true) throw ClusterError.from(signal.reason, 'cancelled');
    this.#checkOpen();
    // A message counts with the size that it would have over MQTT.
    const isMeasured = client.tenant !== undefined || client.payer.quotas.messageBytesMax !== undefined;
    const result = client.deps.charges.spendMessage(client, isMeasured ? utf8Length(toJson(value ?? null)) : 0);
    if (typeof result !== 'number') throw new ClusterError('too-large', result.why);
    return result;
  }

  get #isOpen(): boolean {
    return this.endError === undefined && this.#closing === undefined && this.#client.root.#closing === undefined;
  }

  #checkOpen(): void {
    if (!this.#isOpen) {
      throw this.endError ?? new ClusterError('unavailable', `the session of ${this.device} is closing`);
    }
  }

  async request(name: string, input?: unknown, options?: unknown): Promise<unknown> {
    const { timeoutMs, signal } = requestOptions.read('session.request', options);
    const { deps, inbox } = this.#client;
    const request = toServiceRequest(checkName(name), toData(input));
    if (typeof request === 'string') throw new ClusterError('invalid-value', request);
    const pauseMs = this.#take(input, signal);
    if (pauseMs >= timeoutMs) throw new ClusterError('overloaded', `${this.device} exceeds messagesPerSecondMax`);
    const cancel = new CancelSource();
    const serve = async (): Promise<unknown> => {
      if (pauseMs > 0) await endsInTime(deps.clock, pauseMs, this.closed);
      if (this.endError !== undefined) throw this.endError;
      const timed = request.kind === 'request' ? { ...request, timeoutMs: timeoutMs - pauseMs, cancel } : request;
      return toOutput(
        await serveRequest(deps, inbox.toRequester(noEnvelope), this.ref, inbox.withoutSecretInput(timed)),
      );
    };
    return signal === undefined ? serve() : unlessAborted(serve(), signal).finally(() => cancel.cancel());
  }

  async connect(product: string, id: string, options?: unknown): Promise<DeviceSession> {
    const resolved = childSessionOptions.read('session.connect', options);
    const device = nameToRef(toName({ product, id }));
    if (this.#via !== undefined) throw new ClusterError('invalid-value', `${this.device} is a child, and so has none`);
    if (resolved.signal?.aborted === true) throw ClusterError.from(resolved.signal.reason, 'cancelled');
    this.#checkOpen();
    return this.#client.openChild(device, resolved);
  }

  close(reason?: 'left' | 'lost'): Promise<void> {
    const { deps, queue } = this.#client;
    // As a listener of a socket's `close` event, this method gets other arguments.
    const ownReason = reason === 'lost' ? reason : 'left';
    this.#closing ??= Promise.race([queue.whenSettled(), this.closed]).then(() =>
      // A program often closes its sockets when its node stops. The devices then get time to reconnect before an alarm.
      this.#leave(deps.isNodeStopping() && this.#via === undefined ? 'stopping' : ownReason),
    );
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Ends the session because the node stops. The program can still acknowledge the pending reports meanwhile. */
  async stop(): Promise<void> {
    const { clock } = this.#client.deps;
    await endsInTime(clock, lastReportsMsMax, this.close());
    this.end('stopping');
    await nextTurn(clock);
  }

  #leave(reason: EndReason): void {
    const client = this.#client;
    if (this.endError !== undefined) return;
    this.end(reason);
    if (this.#via === undefined) return;
    // After the earlier steps, one of which may still bring the child online.
    void client.inOrder(() => {
      if (client.find(this.ref) === undefined) client.inbox.leave(this.ref);
      return 'taken';
    });
  }

  end(reason: EndReason, message = endMessages[reason], error?: ClusterError): void {
    if (this.endError !== undefined) return;
    this.endError =
      error ??
      new ClusterError('unavailable', `the session of ${this.device} has ended: ${message}`, { details: { reason } });
    for (const cleanup of this.#cleanups ?? []) cleanup();
    this.#client.onSessionEnded(this, { reason, message }, this.endError);
    this.#resolveClosed({ reason, message });
  }

  prepareCommand({ id, name, input }: DeviceCommand, { wait }: CommandRequest): PreparedCommand {
    const handler = Object.hasOwn(this.#commands, name) ? this.#commands[name] : undefined;
    if (handler === undefined) {
      throw new ClusterError('invalid-value', `command ${name}: the session has no handler for it`);
    }
    const controller = new AbortController();
    let hasBegun = false;
    const run = async (): Promise<unknown> =>
      handler(input, { device: this.device, id: this.ref.id, signal: controller.signal });
    return {
      send: async () => {
        await this.#handedOver;
        if (controller.signal.aborted) return;
        if (!this.#isOpen) {
          throw new ClusterError(
            'unavailable',
            this.#client.deps.isNodeStopping() ? movingMessage : `${this.device} disconnects`,
          );
        }
        hasBegun = true;
        void this.#reply(run(), name, wait === 'sent' ? undefined : id);
      },
      withdraw: () => {
        controller.abort(new ClusterError('cancelled', `the command ${name} has ended without a reply`));
        return !hasBegun;
      },
    };
  }

  /** Passes on the result of a command's handler. Without `commandId`, nobody waits for it. */
  async #reply(running: Promise<unknown>, name: string, commandId: string | undefined): Promise<void> {
    const { deps, inbox } = this.#client;
    const reply = await running.then(toData).then(
      (output) => ({ success: true, output }),
      async (error: unknown) => {
        if (error instanceof TypeError || error instanceof ReferenceError) {
          logHandlerBug(deps.logger, { method: name, device: this.device }, error);
        }
        // A handler also fails when its socket breaks. That is no refusal, so give the program a turn to close the session.
        await nextTurn(deps.clock);
        return { success: false, output: withoutCode(errorText(error)) };
      },
    );
    if (commandId === undefined || this.endError !== undefined || !(reply.success || this.#isOpen)) return;
    await outcomeOf(inbox.accept({ kind: 'reply', device: this.ref, via: this.#via, commandId, ...reply }, noEnvelope));
  }
}

/** Copies a value, because the program may change it while it waits or while subscribers read it. */
function toData(value: unknown): unknown {
  const cloned = cloneData(value);
  if (cloned !== notData) return cloned;
  const { path = '', why = 'it is not data' } = findDataError(value) ?? {};
  throw new ClusterError('invalid-value', path === '' ? why : `${path}: ${why}`);
}

/** A property that is `undefined` is absent, as in JSON, and so keeps its latest value. */
function toProperties(given: unknown): Readonly<Record<string, unknown>> {
  const properties = toData(given);
  if (!isRecord(properties) || !isPlainObject(properties)) {
    throw new ClusterError(
      'invalid-value',
      `a report is an object, such as { temperature: 21.5 }, not ${describeGiven(given)}`,
    );
  }
  for (const name in properties) if (properties[name] === undefined) Reflect.deleteProperty(properties, name);
  return properties;
}

function checkName(name: unknown): string {
  if (typeof name === 'string' && name !== '' && name.length <= 64) return name;
  throw new ClusterError('invalid-value', `a name is a string of 1 to 64 characters, not ${describeGiven(name)}`);
}
