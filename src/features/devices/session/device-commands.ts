import type { CancelToken } from '../../../base/cancel.ts';
import { after, type Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { cloneData, findDataError } from '../../../base/data.ts';
import { ClusterError } from '../../../base/errors.ts';
import { estimateMutableBytes } from '../../../base/heap-bytes.ts';
import type { Random } from '../../../base/random.ts';
import type { PortReply } from '../api.ts';
import type { DeviceCommand, DeviceRef, EncodedCommand } from '../api/device.ts';
import type { Session, SessionClient } from './session-client.ts';

/** A command that is ready to be sent, and how its reply is found. */
export interface PreparedCommand extends Pick<EncodedCommand, 'reply' | 'commandId' | 'timeoutMs'> {
  /** Sends it to the client that now holds the device. It settles like `DeviceClient.send`. */
  send(client: SessionClient): Promise<void>;
  /** Called if the command fails after `send`. Returns true if it was taken back before it reached the device. */
  withdraw(client: SessionClient): boolean;
}

export interface CommandDeps {
  readonly clock: Clock;
  readonly random: Random;
  /** Throws a `ClusterError` if the command cannot be sent. */
  readonly prepare: (command: DeviceCommand, request: CommandRequest) => PreparedCommand;
  /**
   * A reply with `more` announces further parts. This is called if a command fails after only one such reply, and its
   * product does not say whether replies have parts. The device then probably uses `more` for something else.
   */
  readonly onIncompleteReply: (session: Session) => void;
}

/** Limits on the number and duration of pending commands. */
export interface CommandLimits {
  /** Maximum wait for a reply. An earlier deadline of the caller takes precedence. */
  readonly timeoutMs: number;
  readonly perDeviceMax: number;
  readonly pendingMax: number;
}

/** A command to send to a device of this gateway. */
export interface CommandRequest {
  readonly session: Session;
  readonly name: string;
  readonly input: unknown;
  /** The parent that carries the device. */
  readonly via?: DeviceRef | undefined;
  /**
   * The topic of an earlier message of the device, from which a protocol can derive the command's topic. Set if this
   * client may not have carried any of its messages.
   */
  readonly knownTopic?: string | undefined;
  /** With `sent`, the command completes when the transport has delivered it. @defaultValue 'replied' */
  readonly wait?: 'sent' | 'replied' | undefined;
  /**
   * With `false`, the first reply ends the command even if it has `more`, which otherwise announces further parts.
   * `undefined` if the product does not say.
   */
  readonly replyParts?: boolean | undefined;
  /** Cancelled when the caller has gone or its deadline has passed. */
  readonly cancel: CancelToken;
}

/**
 * Sends commands to the devices of one hub, and matches their replies. A command goes to the client that has the device's
 * session.
 *
 * A command is pending from `run` until it gets its final reply, times out, is cancelled, or its session ends. A
 * command that needs no reply completes when it is sent.
 *
 * Invariants:
 * - A reply must have the id of its command, and come from the session that received the command.
 * - Generated ids have a random prefix, so that a reply to a command from before a restart matches nothing.
 * - Commands whose replies have no id (`reply: 'next'`) are sent to a device one at a time, in order.
 * - A failed command is withdrawn from the transport if possible, so that it does not reach the device later.
 */
export class DeviceCommands {
  readonly #deps: CommandDeps;
  readonly #limits: CommandLimits;
  readonly #prefix: string;
  readonly #pending = new Map<string, PendingCommand>();
  readonly #bySession = new Map<Session, Set<PendingCommand>>();
  /**
   * Ids of commands that ended without a reply, oldest first. A reply with one of them is late; with any other id it is
   * unknown.
   */
  readonly #expired = new BoundedMap<string, true>(expiredMax);
  #lastNumber = 0;

  constructor(deps: CommandDeps, limits: CommandLimits) {
    this.#deps = deps;
    this.#limits = limits;
    this.#prefix = deps.random.below(0x1_0000_0000).toString(36);
  }

  /** Number of commands that wait for a reply. */
  get size(): number {
    return this.#pending.size;
  }

  hasPending(session: Session): boolean {
    return this.#bySession.has(session);
  }

  /** Resolves when the commands that are pending now have ended. */
  async whenEnded(): Promise<void> {
    const pending = [...this.#pending.values()];
    await Promise.all(pending.map(({ cleanups }) => new Promise<void>((resolve) => void cleanups.push(resolve))));
  }

  /**
   * Sends a command and waits for the reply. Rejects with `overloaded`, `invalid-value` or `unavailable` if the command
   * was not sent. Rejects with `link-lost` if the device disconnected, `deadline-exceeded` or `cancelled` if time ran
   * out, and `remote` if the device refused.
   */
  async run(request: CommandRequest): Promise<unknown> {
    const { session, name, input, via, knownTopic } = request;
    const pendingCount = this.#bySession.get(session)?.size ?? 0;
    if (pendingCount >= this.#limits.perDeviceMax || this.#pending.size >= this.#limits.pendingMax) {
      throw new ClusterError('overloaded', `${pendingCount} commands already wait for ${describeDevice(session)}`);
    }
    this.#lastNumber += 1;
    const id = `${this.#prefix}-${this.#lastNumber.toString(36)}`;
    const command = {
      id,
      name,
      input,
      sequence: this.#lastNumber,
      via,
      ...(knownTopic !== undefined && { knownTopic }),
    };
    const message = this.#deps.prepare(command, request);
    if (message.commandId !== undefined && this.#find(session, message.commandId) !== undefined) {
      throw new ClusterError(
        'overloaded',
        `a command with the id ${message.commandId} already waits for ${describeDevice(session)}`,
      );
    }
    const reply = this.#addPending(id, request, message);
    const pending = this.#pending.get(id);
    if (message.reply === 'next') this.#sendNext(session);
    else if (pending !== undefined) void this.#send(pending);
    return reply;
  }

  async #send(pending: PendingCommand): Promise<void> {
    const { id, session, message } = pending;
    pending.sentTo = session.client;
    if (message.timeoutMs !== undefined) pending.cleanups.push(this.#failAfter(id, message.timeoutMs));
    try {
      await message.send(session.client);
    } catch (error) {
      this.#fail(id, ClusterError.from(error, 'unavailable'));
      return;
    }
    if (message.reply !== 'none' && pending.wait !== 'sent') return;
    pending.resolve(undefined);
    // The caller waited only for the sending, but the device will still send a reply without an id. The command stays
    // pending to absorb it, or it would be matched to the next command.
    if (message.reply === 'next') return;
    this.#removePending(pending);
    this.#rememberExpiredId(pending);
  }

  /** Sends the oldest command whose reply has no id, unless it is already in flight. */
  #sendNext(session: Session): void {
    const next = this.#find(session, undefined);
    if (next !== undefined && next.sentTo === undefined) void this.#send(next);
  }

  /** Finds the oldest command of a session that expects a reply with this id, or without an id. */
  #find(session: Session, replyId: string | undefined): PendingCommand | undefined {
    for (const pending of this.#bySession.get(session) ?? []) if (pending.replyId === replyId) return pending;
    return undefined;
  }

  /**
   * Matches a reply to its command. Returns `late` if nobody waits for it any more, `unknown` if this session received
   * no such command, and `unasked` if it has no id and no command is waiting.
   */
  handleReply(session: Session, reply: PortReply): 'matched' | 'late' | 'unknown' | 'unasked' {
    const { commandId } = reply;
    const pending = this.#find(session, commandId);
    if (pending === undefined) {
      if (commandId === undefined) return 'unasked';
      const isLate = reply.more === true ? this.#expired.has(commandId) : this.#expired.delete(commandId);
      return isLate ? 'late' : 'unknown';
    }
    if (reply.success && pending.replyParts !== false && (reply.more === true || pending.parts !== undefined)) {
      const why = addPart(pending, reply.output);
      if (why !== undefined) this.#fail(pending.id, new ClusterError('link-lost', `the reply was given up: ${why}`));
      if (why !== undefined || reply.more === true) return 'matched';
    }
    this.#removePending(pending);
    if (reply.success) pending.resolve(pending.parts?.outputs ?? reply.output);
    else pending.reject(new ClusterError('remote', describeRefusal(session, reply.output), { details: reply.output }));
    this.#sendNext(session);
    return 'matched';
  }

  /** Moves the pending commands of a session to the one that `replace` creates, instead of failing them. */
  carryOver(previous: Session, replace: () => Session | undefined): Session | undefined {
    const sessionCommands = this.#bySession.get(previous);
    this.#bySession.delete(previous);
    const next = replace();
    if (sessionCommands === undefined) return next;
    const session = next ?? previous;
    for (const pending of sessionCommands) pending.session = session;
    this.#bySession.set(session, new Set([...sessionCommands, ...(this.#bySession.get(session) ?? [])]));
    return next;
  }

  /** Rejects all pending commands of a session that has ended. */
  abandon(session: Session): void {
    for (const pending of this.#bySession.get(session) ?? []) {
      this.#removePending(pending);
      this.#rememberExpiredId(pending);
      this.#reportIncompleteReply(pending);
      pending.reject(
        withdraw(pending) ?? new ClusterError('link-lost', `${describeDevice(session)} disconnected before it replied`),
      );
    }
  }

  #addPending(
    id: string,
    { session, cancel, wait, replyParts }: CommandRequest,
    message: PreparedCommand,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const replyId = message.reply === 'next' ? undefined : (message.commandId ?? id);
      const cleanups = [this.#failAfter(id, this.#limits.timeoutMs)];
      const pending: PendingCommand = {
        id,
        replyId,
        session,
        message,
        wait,
        replyParts,
        sentTo: undefined,
        resolve,
        reject,
        cleanups,
      };
      this.#pending.set(id, pending);
      const sessionCommands = this.#bySession.get(session);
      if (sessionCommands === undefined) this.#bySession.set(session, new Set([pending]));
      else sessionCommands.add(pending);
      cleanups.push(
        cancel.listen(() => this.#fail(id, new ClusterError('cancelled', 'no reply while the caller waited'))),
      );
    });
  }

  #failAfter(id: string, timeoutMs: number): () => void {
    const { clock } = this.#deps;
    return clock.setTimer(after(clock.now(), timeoutMs), () =>
      this.#fail(id, new ClusterError('deadline-exceeded', `no reply in ${timeoutMs} ms`)),
    );
  }

  #fail(id: string, error: ClusterError): void {
    const pending = this.#pending.get(id);
    if (pending === undefined) return;
    this.#removePending(pending);
    this.#rememberExpiredId(pending);
    this.#reportIncompleteReply(pending);
    pending.reject(withdraw(pending) ?? error);
    this.#sendNext(pending.session);
  }

  #reportIncompleteReply({ session, parts, replyParts }: PendingCommand): void {
    if (replyParts === undefined && parts !== undefined && parts.outputs.length <= 1) {
      this.#deps.onIncompleteReply(session);
    }
  }

  #removePending(pending: PendingCommand): void {
    for (const cleanup of pending.cleanups) cleanup();
    this.#pending.delete(pending.id);
    const sessionCommands = this.#bySession.get(pending.session);
    sessionCommands?.delete(pending);
    if (sessionCommands?.size === 0) this.#bySession.delete(pending.session);
  }

  #rememberExpiredId({ replyId }: PendingCommand): void {
    if (replyId !== undefined) this.#expired.set(replyId, true);
  }
}

interface PendingCommand {
  readonly id: string;
  session: Session;
  /** The id that the reply will have, or `undefined` if it has none. */
  readonly replyId: string | undefined;
  readonly message: PreparedCommand;
  readonly wait: CommandRequest['wait'];
  readonly replyParts: boolean | undefined;
  /** The client to which the command was sent, or `undefined` while it waits for the previous command. */
  sentTo: SessionClient | undefined;
  /** The parts of a multi-part reply that have arrived so far. */
  parts?: { readonly outputs: unknown[]; bytes: number };
  readonly resolve: (output: unknown) => void;
  readonly reject: (error: ClusterError) => void;
  /** Cleanup functions, which stop the timers and the listener for the caller's cancellation. */
  readonly cleanups: (() => void)[];
}

/**
 * Number of expired ids to remember. They only distinguish late from unknown replies in the counters, so a few are
 * enough.
 */
const expiredMax = 1024;

/** Memory limit for the parts of one reply, which its caller receives as one message. Above it, the command fails. */
const replyBytesMax = 1_048_576;

/**
 * Stores a copy of a reply part, because a message's bytes are valid only during its callback. Returns an error message
 * if it cannot.
 */
function addPart(pending: PendingCommand, output: unknown): string | undefined {
  const parts = (pending.parts ??= { outputs: [], bytes: 0 });
  if (output === undefined) return undefined;
  // Even a part that needs no memory of its own takes a slot in the list.
  parts.bytes += 8 + estimateMutableBytes(output, replyBytesMax, true);
  if (parts.bytes > replyBytesMax) return `its parts take more than ${replyBytesMax} bytes`;
  const dataError = findDataError(output);
  if (dataError === undefined) parts.outputs.push(cloneData(output));
  return dataError?.why;
}

/**
 * Withdraws a failed command, so that it does not reach its device later. Returns an error if it definitely was not
 * sent.
 */
function withdraw({ sentTo, session, message }: PendingCommand): ClusterError | undefined {
  if (sentTo !== undefined && !message.withdraw(sentTo)) return undefined;
  const why = sentTo === undefined ? 'has not answered the command before it' : 'did not fetch it';
  return new ClusterError('unavailable', `the command was not sent: ${describeDevice(session)} ${why}`);
}

function describeDevice(session: Session): string {
  return `device ${session.device.product}/${session.device.id}`;
}

function describeRefusal(session: Session, output: unknown): string {
  return typeof output === 'string'
    ? `${describeDevice(session)} says: ${output.slice(0, 200)}`
    : `${describeDevice(session)} refused`;
}
