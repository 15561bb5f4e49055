import { expectedOf } from '../../../config/field-errors.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { toJson } from '../../../base/plain-json.ts';
import type { RuleContext, RuleMessage, RuleNode, RuleStep, RuleValue } from '../api.ts';
import type { FileField, FileMap } from '../fields/file-field.ts';
import { checkServer, secretMark, toOutline } from '../fields/read-secret.ts';
import { describe } from '../fields/yaml-nodes.ts';
import { addressField, mailFields, notifyFields, oneAddress } from '../options.ts';
import { chatBytesMax, NotifySteps, type StepMessage, type StepMessages, toHash } from './notify-steps.ts';
import { AlarmMessages, findDelay, isLimitOfAlarm } from './alarm-messages.ts';
import { readHttpTarget, sendRequest } from './http.ts';
import { RepeatLimit } from './repeat-limit.ts';
import { readDeferred } from './retry-after.ts';
import { findActionId, hasRetry, isFinal, servicesOf } from './step-parts.ts';
import { readStepTls } from './step-tls.ts';
import { UsedSecrets } from './used-secrets.ts';

/**
 * The `notify` step of a rule: sends a notification to people, by mail, by webhook or through a *receiver*, a
 * separately configured destination. The step then passes its input (`RuleMessage`) on to the next step, with the text
 * of the notification as its value.
 *
 * With the option `every`, a *repeat limit* allows one notification per `key` in each period. A suppressed input is not
 * passed on. If it is about an alarm, its notification is sent later. If several alarms share the key, their
 * notifications are *joined* into one.
 *
 * If an attempt to send fails, the step fails. The notification then waits for further attempts in the rule's queue of
 * unsent messages, unless the rule's `retry` allows only one attempt.
 */
export const notify: RuleStep<NotifySettings> = {
  read: (field: FileField): NotifySettings => {
    const fields = field.open(notifyFields);
    const [mail, receiver] = [fields.optional('mail'), fields.get('receiver')];
    const conflictingFields = mail === undefined ? ['subject'] : ['webhook', 'body', 'headers'];
    if (receiver === undefined) {
      // A step has exactly one destination, so reject the fields of the other kinds. The two strings become the
      // "expected" and "found" parts of the error message.
      fields.refuse(conflictingFields, 'mail with subject, or webhook with body and headers', 'beside the other');
    } else {
      const destinationFields = ['mail', 'subject', 'webhook', 'body', 'headers', 'timeoutMs', 'tls'];
      fields.refuse(destinationFields, 'receiver with text, every and key', 'beside it');
    }
    const text = fields.get('text');
    const target =
      receiver === undefined ? (mail ? readMail(mail, fields) : readWebhook(fields)) : toReceiver(receiver);
    const sourceOf = (...names: readonly string[]): string =>
      names.map((name) => String(fields.optional(name)?.node)).join('\n');
    const source = {
      target: toHash(sourceOf('receiver', 'mail', 'webhook', 'body', 'headers')),
      text: toHash(sourceOf('text')),
      sending: sourceOf('mail', 'subject', 'webhook', 'body', 'headers', 'tls'),
    };
    return { ...target, text, source, everyMs: fields.get('every'), key: fields.get('key') };
  },
  compile: (settings, context) => new NotifyStep(settings, context),
};

/** The destination of a step's messages. */
interface Target {
  /** Sends one message. With `onlyAddresses`, a mail goes only to those of its addresses. */
  readonly send: (
    context: RuleContext,
    message: RuleMessage,
    text: string,
    onlyAddresses?: readonly string[],
  ) => Promise<unknown>;
  /**
   * Returns a string that identifies the recipients, so that notifications for different people are never joined.
   * `text` is passed only if the notification may be joined with others.
   */
  readonly addressOf: (message: RuleMessage, text: string | undefined) => string;
  /** Maximum length up to which messages are joined. */
  readonly bytesMax: number;
  readonly isReceiver?: true;
}

interface NotifySettings extends Target {
  readonly text: RuleValue<string>;
  /**
   * What the step looks like in the rule file.
   * - `target`: a hash of the fields that name the recipients.
   * - `text`: a hash of the template of the text.
   * - `sending`: the unevaluated fields that each attempt evaluates again. A variable of the rule that is not mentioned
   *   in them need not be stored with a queued notification.
   */
  readonly source: Readonly<Record<'target' | 'text' | 'sending', string>>;
  readonly everyMs: number | undefined;
  readonly key: RuleValue | undefined;
}

const mailBytesMax = 100_000;

class NotifyStep implements RuleNode {
  readonly kind = 'notify';
  readonly #settings: NotifySettings;
  readonly #context: RuleContext;
  readonly #repeatLimit: RepeatLimit | undefined;
  readonly #alarms: AlarmMessages | undefined;
  readonly #unsentQueue: StepMessages | undefined;

  constructor(settings: NotifySettings, context: RuleContext) {
    const steps = NotifySteps.of(context);
    [this.#settings, this.#context] = [settings, context];
    [this.#alarms, this.#unsentQueue] = [AlarmMessages.of(context), steps?.messages];
    this.#repeatLimit = settings.everyMs === undefined ? undefined : new RepeatLimit(context, settings.everyMs);
    const [{ step: path = '' }, { sending, ...hashes }] = [context, settings.source];
    const name = readField(context, 'stepName');
    // Register with the rule's queue of unsent messages, which calls `send` to retry one. The hashes let the queue find
    // this step again after the rule has been edited.
    steps?.senders.set(path, {
      ...hashes,
      path,
      name: typeof name === 'string' ? name : undefined,
      send: (event, text, key, to) =>
        this.#withinLimit(key, async () => {
          await settings.send(context, event, text, to);
        }),
      needsVariable: (variable) => ['key', 'item', 'alarm'].includes(variable) || sending.includes(variable),
    });
  }

  async handle(message: RuleMessage, output: (message: RuleMessage) => void): Promise<void> {
    const [context, alarms] = [this.#context, this.#alarms];
    const { step = '' } = context;
    // A delayed message is one that this step postponed earlier. It is sent only if its alarm is unchanged and not
    // muted.
    const isDelayed = findDelay(message) !== undefined;
    if (isDelayed && alarms?.isDue(context, message) !== true) return;
    // This message supersedes any that is still delayed for the same alarm.
    alarms?.discardDelayed(step, message);
    const key = this.#findLimitKey(message);
    const waitMs = await this.#withinLimit(key ?? '', async () => {
      const stepMessage = this.#toStepMessage(message, key);
      const isAnnounced = this.#unsentQueue?.checkAnnouncedAtEdge(stepMessage);
      if (isAnnounced === undefined || !(await isAnnounced)) await this.#attempt(stepMessage);
      output({ ...message, value: stepMessage.text });
    });
    if (waitMs === 0) return;
    if (!isDelayed) context.counters.suppressed += 1;
    // The repeat limit has suppressed the message. If the limit applies to this alarm alone, the message returns to
    // this step later. Otherwise it waits in the rule's queue, to be joined with those of other alarms.
    if (!this.#isLimitKeyShared(key, message)) alarms?.delay(context, message, waitMs);
    else if (alarms?.isCurrent(message) === true) {
      await this.#unsentQueue?.hold(this.#toStepMessage(message, key), waitMs);
    }
  }

  #findLimitKey(message: RuleMessage): string | undefined {
    const { key } = this.#settings;
    return this.#repeatLimit && toJson(key === undefined ? defaultKey(this.#context, message) : key(message));
  }

  /** Calls `send` if the repeat limit allows it, and then resolves with 0. Otherwise resolves with the time to wait. */
  #withinLimit(key: string, send: () => Promise<void>): Promise<number> {
    return this.#repeatLimit?.run(key, send) ?? send().then(() => 0);
  }

  /**
   * Makes one attempt, and reports its outcome to the rule's queue.
   *
   * This method must not be `async`. If an expression of the step is too slow for one turn of the event loop, `send`
   * throws synchronously, and the rule restarts the step later. That exception must reach the rule without being
   * reported as a failed attempt.
   */
  #attempt(stepMessage: StepMessage): Promise<void> {
    const { event, text } = stepMessage;
    return this.#settings.send(this.#context, event, text).then(
      () => this.#unsentQueue?.sent(stepMessage, this.#settings.isReceiver === true),
      async (thrown: unknown) => {
        const error = ClusterError.from(thrown, 'unavailable');
        // A permanent error (`isFinal`) normally ends the attempts. The exception is a mail that was accepted for some
        // addresses and temporarily rejected for others (`readDeferred`). The queue retries only the rejected
        // addresses, whereas the rule's `retry` would send the mail to everybody again.
        const isLastAttempt =
          (isFinal(error) && readDeferred(error) === undefined) || readField(this.#context, 'attempts') === 1;
        // If the rule's `retry` is about to make another attempt, the queue must not retry as well.
        if (isLastAttempt || isFinal(error) || !hasRetry(event)) {
          await this.#unsentQueue?.failed(stepMessage, error, isLastAttempt);
        }
        throw thrown;
      },
    );
  }

  #toStepMessage(event: RuleMessage, limitKey: string | undefined): StepMessage {
    const { text: textOf, addressOf, bytesMax } = this.#settings;
    const [text, isShared] = [textOf(event), this.#isLimitKeyShared(limitKey, event)];
    const address = addressOf(event, isShared ? text : undefined);
    return { context: this.#context, event, text, limitKey, address, joinedBytesMax: isShared ? bytesMax : undefined };
  }

  /** True if other alarms have the same key of the repeat limit, so that their messages are joined. */
  #isLimitKeyShared(limitKey: string | undefined, message: RuleMessage): boolean {
    if (limitKey === undefined || this.#alarms === undefined || this.#settings.key === undefined) return false;
    return !isLimitOfAlarm(limitKey, message);
  }
}

type NotifyFields = FileMap<typeof notifyFields.shape>;

/**
 * The default key of the repeat limit. It includes `active` and `severity`, so that the message that an alarm was
 * raised does not suppress the message that it was cleared or became more severe.
 */
function defaultKey({ key }: RuleContext, message: RuleMessage): unknown {
  const alarm = message.variables?.['alarm'];
  return [key?.(message) ?? message.topic, readField(alarm, 'active'), readField(alarm, 'severity')];
}

function toReceiver(name: string): Target {
  return {
    send: async (context, event, text) =>
      NotifySteps.of(context)?.messages.sendToReceiver(name, { context, event, text }),
    addressOf: () => name,
    bytesMax: chatBytesMax,
    isReceiver: true,
  };
}

function readWebhook(fields: NotifyFields): Target {
  const target = {
    ...readHttpTarget(fields, 'webhook'),
    method: 'POST',
    timeoutMs: fields.get('timeoutMs'),
  };
  const body = fields.optional('body')?.withVariables(['text']).value();
  const bodyOf = (message: RuleMessage, text: string): unknown =>
    body?.({ ...message, variables: { ...message.variables, text } }) ?? { text };
  const send: Target['send'] = (context, message, text) => sendRequest(target, context, message, bodyOf(message, text));
  const addressOf: Target['addressOf'] = (message, text) => {
    const url = toOutline(target.url(message));
    if (text === undefined) return url;
    // The body can also select the recipient, such as a Telegram chat, so it is part of the address. The text is
    // replaced with a placeholder, so that two notifications that differ only in their text have the same address.
    return url + toJson(bodyOf(message, text)).replaceAll(toJson(text).slice(1, -1), secretMark);
  };
  return { send, addressOf, bytesMax: chatBytesMax };
}

function readMail(field: FileField, stepFields: NotifyFields): Target {
  const fields = field.open(mailFields);
  const [server, user, password] = [fields.get('server'), fields.get('user'), fields.get('password')];
  // `outline` is the string as written, with `secretMark` in place of each secret. A leading secret is assumed to
  // contain the scheme.
  const url = server.outline.startsWith(secretMark) ? `smtp://${server.outline}` : server.outline;
  if (!/^smtps?:\/\/[^\s/?{}@]+\/?$/i.test(url)) {
    fields.required('server').refuse(expectedOf(mailFields.shape.server), 'another text');
  } else checkServer(fields.required('server'), server.outline);
  const from = readAddress(fields.required('from'));
  const to = fields.required('to').items(expectedOf(mailFields.shape.to)).map(readAddress);
  const [subject, timeoutMs] = [stepFields.get('subject'), stepFields.get('timeoutMs')];
  const tls = readStepTls(stepFields.optional('tls'));
  const send: Target['send'] = async (context, message, text, onlyAddresses) => {
    const services = servicesOf(context);
    const secrets = new UsedSecrets(services);
    const mail = {
      server: await secrets.resolve(server.partsOf(message)),
      user: user && (await secrets.resolve(user.partsOf(message))),
      password: password && (await secrets.resolve(password.partsOf(message))),
      ...(await tls(message, secrets)),
      from: from(message),
      to: to.map((address) => address(message)).filter((address) => onlyAddresses?.includes(address) !== false),
      subject: (subject?.(message) ?? text).replaceAll(/\s+/g, ' ').trim().slice(0, 200),
    };
    if (mail.to.length === 0) return;
    await services.sendMail({ ...mail, text, timeoutMs, id: findActionId(context, message) }, context.cancel);
  };
  return { send, addressOf: (message) => to.map((address) => address(message)).join(), bytesMax: mailBytesMax };
}

function readAddress(field: FileField): RuleValue<string> {
  const expected = expectedOf(addressField);
  const text = field.literal(expected);
  if (text !== '' && !text.includes('{') && !oneAddress.test(text)) field.refuse(expected, describe(field.node));
  const addressOf = field.read(addressField);
  return (message) => {
    const address = addressOf(message);
    if (oneAddress.test(address)) return address;
    throw new ClusterError('invalid-value', `${JSON.stringify(address.slice(0, 80))} is not one mail address`);
  };
}
