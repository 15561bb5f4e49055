import type { Resolved } from '../../../config/field.ts';
import { commandTopic } from '../../devices/api/device-topic.ts';
import { findReplyMsMin, movingMessage, subscribeGraceMs } from '../../devices/api/machine/reconnect-grace.ts';
import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { isRunOnBothSides, markAsDerived, viaHeader } from '../../../cluster/access/system-names.ts';
import type { CommandDelivery, CommandOutcome } from '../api/rule-services.ts';
import type { RuleContext, RuleMessage, RuleNode, RuleStep } from '../api.ts';
import type { FileField } from '../fields/file-field.ts';
import { commandFields } from '../options.ts';
import { isOutdated } from '../outdated-messages.ts';
import { countHop, idHeader } from '../rule-hops.ts';
import { RuleMonitor } from '../rule-monitor.ts';
import { servicesOf, publishOutput, withStepId } from './step-parts.ts';

/**
 * The `command` step of a rule: sends a command to a device, and passes the reply to the next step. With `answerTo`, it
 * also publishes the outcome, success or failure, on that topic.
 *
 * It skips the command for an outdated message from the backlog of an edge or rule. That is no failure: a later step
 * may have to notify people. It also skips the command for a device on the other side of an edge link, if that side
 * has run the same rule for the same cause, and so has sent the command itself.
 */
export const command: RuleStep<CommandSettings> = {
  read: (field: FileField): CommandSettings => {
    const fields = field.open(commandFields);
    const { wait, ifOffline, keepMs, ...settings } = fields.all();
    if (ifOffline === 'fail') fields.optional('keepMs')?.refuse('keep together with "ifOffline: keep"', 'it alone');
    // Waiting for the reply of an online device is a plain bus request. Any other mode needs the device directory.
    if (wait === 'replied' && ifOffline === 'fail') return settings;
    return { ...settings, delivery: { wait, ifOffline, ...(keepMs === undefined ? {} : { keepMs }) } };
  },
  compile: (settings, context) => new CommandNode(context, settings),
};

/** The parsed settings of a `command` step. */
export interface CommandSettings extends Omit<Resolved<typeof commandFields>, keyof CommandDelivery> {
  /** If set, the command is sent through the device directory instead of directly over the bus. */
  readonly delivery?: CommandDelivery | undefined;
}

/** After a node has failed, a step waits for at most this many devices, so that they do not block its rule. */
const lostDevicesMax = 128;

class CommandNode implements RuleNode {
  readonly kind = 'command';
  readonly #context: RuleContext;
  readonly #settings: CommandSettings;
  /** The latest command of each device that has missed it on the bus. Later commands must not overtake it there. */
  readonly #missed = new Map<string, Promise<unknown>>();

  constructor(context: RuleContext, settings: CommandSettings) {
    this.#context = context;
    this.#settings = settings;
  }

  get #monitor(): RuleMonitor | undefined {
    const monitor = readField(this.#context, 'monitor');
    return monitor instanceof RuleMonitor ? monitor : undefined;
  }

  async handle(message: RuleMessage, output: (message: RuleMessage) => void): Promise<void> {
    const { clock, counters } = this.#context;
    const device = { product: this.#settings.product(message), id: this.#settings.device(message) };
    const name = this.#settings.name(message);
    const input = this.#settings.input?.(message);
    const startedMs = clock.now();
    const describeCommand = (): object => ({
      product: device.product,
      device: device.id,
      command: name,
      tookMs: clock.now() - startedMs,
    });
    if (isOutdated(message)) {
      this.#monitor?.skippedCommand(name, `${device.product}/${device.id}`);
      const error = 'the command was skipped, because its cause has waited in a backlog and is outdated';
      this.#publishResult(message, { ...describeCommand(), ok: false, code: 'not-executed', error });
      output({ ...message, value: { status: 'skipped' } });
      return;
    }
    const send = (): Promise<CommandOutcome> => this.#send(withStepId(this.#context, message), device, name, input);
    // A command that may be left to the other side is counted only when that is decided.
    const isOnBothSides = isRunOnBothSides(message.headers, this.#context.rule);
    if (!isOnBothSides) counters.commands += 1;
    let result: CommandOutcome | undefined;
    try {
      result = await (isOnBothSides ? this.#sendOnThisSide(message, device, send) : send());
    } catch (error) {
      if (isOnBothSides) counters.commands += 1;
      const { code, message: errorMessage } = ClusterError.from(error, 'internal');
      this.#publishResult(message, { ...describeCommand(), ok: false, code, error: errorMessage });
      throw error;
    }
    if (result === undefined) {
      this.#monitor?.leftCommand(name, `${device.product}/${device.id}`);
      output({ ...message, value: { status: 'skipped' } });
      return;
    }
    if (isOnBothSides) counters.commands += 1;
    const isReplied = result.status === 'replied';
    const value = isReplied ? result.output : result;
    if (isReplied) counters.answered += 1;
    this.#publishResult(message, { ...describeCommand(), ok: true, ...(isReplied ? { output: value } : result) });
    output({ ...message, value });
  }

  /** Calls `send` for a rule that runs on both sides. Returns `undefined` if the device is on the other side. */
  async #sendOnThisSide(
    message: RuleMessage,
    device: { product: string; id: string },
    send: () => Promise<CommandOutcome>,
  ): Promise<CommandOutcome | undefined> {
    const locate = async () => (await this.#context.services?.locate?.(device)) ?? {};
    const link = (message.headers[viaHeader] ?? '').split(' ').at(-1);
    // The directory sends its commands without the headers of their cause, so the link would let them pass.
    if (this.#settings.delivery !== undefined) return (await locate()).edge === link ? undefined : send();
    try {
      return await send();
    } catch (error) {
      // The link refuses the request with this code. So does this side for a device of its own that is offline.
      if (readField(error, 'code') !== 'no-responders') throw error;
      const { node, edge } = await locate();
      if (node === undefined || edge === link) return undefined;
      throw error;
    }
  }

  async #send(
    message: RuleMessage,
    device: { product: string; id: string },
    name: string,
    input: unknown,
  ): Promise<CommandOutcome> {
    const { bus, cancel, clock } = this.#context;
    const { timeoutMs, delivery } = this.#settings;
    if (delivery !== undefined) {
      return servicesOf(this.#context).command(device, name, input, { ...delivery, timeoutMs, cancel });
    }
    // Drop two headers of the triggering event. The device gateway would read `wait` as an option of this command, and
    // `idHeader` holds the deduplication id of that event, which is replaced with the id of this step.
    const { wait: _wait, [idHeader]: _id, ...forwardedHeaders } = message.headers;
    const headers = { ...forwardedHeaders, ...(message.id === undefined ? {} : { [idHeader]: message.id }) };
    markAsDerived(headers, this.#context.rule);
    const deadlineAt = clock.now() + timeoutMs;
    const key = `${device.product}/${device.id}`;
    let leftMs = timeoutMs;
    for (; this.#missed.has(key); leftMs = Math.floor(deadlineAt - clock.now())) await this.#missed.get(key);
    if (leftMs < findReplyMsMin(timeoutMs)) {
      throw new ClusterError('no-responders', `device ${key} has not returned in time`, { ran: false });
    }
    const errors: unknown[] = [];
    let isConnected = false;
    for (const topic of this.#listTopics(device, name)) {
      try {
        const reply = await bus.request(topic, input, { timeoutMs: leftMs, cancel, headers });
        return { status: 'replied', output: reply.value };
      } catch (error) {
        errors.push(error);
        // A device that is moving has been found, so no other device with its id may get the command.
        if (errorText(error).includes(movingMessage)) break;
        // A connected device refuses a command with `unavailable` until it has subscribed.
        isConnected = readField(error, 'code') === 'unavailable';
        if (isConnected) break;
        if (readField(error, 'code') !== 'no-responders') throw error;
      }
    }
    const sending = this.#isExpected(device, isConnected).then((isExpected) => {
      leftMs = Math.floor(deadlineAt - clock.now());
      if (!isExpected || leftMs < findReplyMsMin(timeoutMs)) throw errors.at(isConnected ? -1 : 0);
      const options = { wait: 'replied', ifOffline: 'fail', timeoutMs: leftMs, cancel } as const;
      return servicesOf(this.#context).command(device, name, input, options);
    });
    const settled: Promise<unknown> = Promise.allSettled([sending]).then(
      () => this.#missed.get(key) === settled && this.#missed.delete(key),
    );
    this.#missed.set(key, settled);
    return sending;
  }

  /** Whether the directory may wait for a device. Its record is still online for a moment after a disconnect. */
  async #isExpected(device: { product: string; id: string }, isConnected: boolean): Promise<boolean> {
    // If the record is unreachable, the command fails with the error of the bus.
    const { services, clock } = this.#context;
    const { edge, state, reason, sinceMs = 0 } = (await services?.locate?.(device).catch(() => undefined)) ?? {};
    if (isConnected && clock.wallMs() - sinceMs >= subscribeGraceMs) return false;
    const isLost = reason === 'node-lost' && this.#missed.size <= lostDevicesMax;
    return edge === undefined && (state === 'online' || reason === 'stopping' || isLost);
  }

  /**
   * Lists the topics on which a device may receive a command. Behind an edge with the prefix `/hall1`, `valve/hall1/k1`
   * has the topics `/hall1/device/valve/k1/…`, but a device of this cluster can have the same id. The directory cannot
   * decide that, because the first report of a device reaches the hub before its state.
   */
  #listTopics({ product, id }: { product: string; id: string }, name: string): readonly string[] {
    // The tenants of an edge are not those of its hub.
    const prefixes = findTenant(product) === undefined ? this.#context.services?.listEdgePrefixes?.(id) : undefined;
    return [...(prefixes ?? []), ''].map(
      (prefix) => prefix + commandTopic({ product, id: id.slice(prefix.length) }, name),
    );
  }

  #publishResult(message: RuleMessage, value: object): void {
    const { answerTo } = this.#settings;
    if (answerTo === undefined) return;
    const topic = answerTo(message);
    // `countHop` counts in a header how many rules the event has passed, and throws if they form an endless cycle.
    const options = { headers: countHop(withStepId(this.#context, message), topic, this.#context.rule) };
    publishOutput(this.#context, message, { topic, value, options });
  }
}
