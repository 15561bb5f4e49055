import { ClusterError, readField } from '../../../core/errors.js';
import { toJson } from '../../../core/plain-json.js';
import type { RuleContext, RuleField, RuleFieldMap, RuleMessage, RuleStep, RuleValue } from '../api.js';
import { readHttpTarget, sendRequest } from './http.js';
import { RepeatLimit } from './repeat-limit.js';
import { findActionId, readSecretText, readTimeout, type SecretText, servicesOf } from './step-parts.js';
import { readStepTls } from './step-tls.js';

/** `notify`: sends a text to people, by mail or webhook. It hands on the text, or nothing if the repeat limit held it back. */
export const notify: RuleStep<NotifySettings> = {
  read: (field): NotifySettings => {
    const fields = field.fields('a map with text, and mail or webhook', fieldNames);
    const mail = fields.optional('mail');
    for (const name of mail === undefined ? ['subject'] : ['webhook', 'body', 'headers']) {
      fields.optional(name)?.refuse('mail with subject, or webhook with body and headers', `${name} beside the other`);
    }
    return {
      text: fields.required('text').text('the text of the message, which may hold {expressions}'),
      send: mail === undefined ? readWebhook(fields) : readMail(mail, fields),
      everyMs: fields.optional('every')?.duration('the least time between two messages, such as 15m'),
      key: fields.optional('key')?.expression('an expression that gives what is limited separately'),
    };
  },
  compile: (settings, context) => {
    const limit = settings.everyMs === undefined ? undefined : new RepeatLimit(context, settings.everyMs);
    const keyOf: RuleValue = settings.key ?? ((message) => defaultKey(context, message));
    return {
      kind: 'notify',
      async handle(message, output) {
        const send = async (): Promise<void> => {
          const text = settings.text(message);
          await settings.send(context, message, text);
          output({ ...message, value: text });
        };
        await (limit === undefined ? send() : limit.run(toJson(keyOf(message)), send));
      },
    };
  },
};

interface NotifySettings {
  readonly text: RuleValue<string>;
  readonly send: Send;
  readonly everyMs: number | undefined;
  readonly key: RuleValue | undefined;
}

type Send = (context: RuleContext, message: RuleMessage, text: string) => Promise<unknown>;

const fieldNames = ['mail', 'webhook', 'subject', 'text', 'body', 'headers', 'every', 'key', 'timeoutMs', 'tls'];

/** The message about a raised alarm must not hold back the one about its end, or about a higher severity. */
function defaultKey({ key }: RuleContext, message: RuleMessage): unknown {
  const alarm = message.variables?.['alarm'];
  return [key?.(message) ?? message.topic, readField(alarm, 'active'), readField(alarm, 'severity')];
}

function readWebhook(fields: RuleFieldMap): Send {
  const target = readHttpTarget(fields, 'webhook');
  const body = fields.optional('body')?.withVariables(['text']).value();
  return (context, message, text) => {
    const value = body?.({ ...message, variables: { ...message.variables, text } }) ?? { text };
    return sendRequest(target, context, message, value);
  };
}

function readMail(field: RuleField, outer: RuleFieldMap): Send {
  const fields = field.fields('a map with server, from and to', ['server', 'user', 'password', 'from', 'to']);
  const server = readSecretText(fields.required('server'), readServer);
  const [user, password] = ['user', 'password'].map((name) => readLogin(fields.optional(name)));
  const from = readAddress(fields.required('from'));
  const to = fields
    .required('to')
    .items('a mail address or a list of them')
    .map((item) => readAddress(item));
  const subject = outer.optional('subject')?.text('the subject, which may hold {expressions}');
  const timeoutMs = readTimeout(outer);
  const tls = readStepTls(outer.optional('tls'));
  return async (context, message, text) => {
    const services = servicesOf(context);
    const mail = {
      server: await server(message, services),
      user: await user?.(message, services),
      password: await password?.(message, services),
      ...(await tls(message, services)),
      from: from(message),
      to: to.map((address) => address(message)),
      subject: (subject?.(message) ?? text).replaceAll(/\s+/g, ' ').trim().slice(0, 200),
    };
    await services.sendMail({ ...mail, text, timeoutMs, id: findActionId(context, message) }, context.cancel);
  };
}

function readServer(field: RuleField): RuleValue<string> {
  const what = 'smtp://HOST:PORT or smtps://HOST:PORT, without user and password';
  const text = field.literal(what);
  if (text !== '' && !/^smtps?:\/\/[^\s/?{}@]+\/?$/i.test(text)) field.refuse(what, 'another text');
  return () => text;
}

function readLogin(field: RuleField | undefined): SecretText | undefined {
  if (field === undefined) return undefined;
  return readSecretText(field, (plain) => {
    const text = plain.literal('a text, { env: NAME } or { file: NAME }');
    return () => text;
  });
}

const oneAddress = /^[^\s@,;:<>"()]+@[^\s@,;:<>"()]+$/;

function readAddress(field: RuleField): RuleValue<string> {
  const what = 'one mail address, such as ann@example.com';
  const text = field.literal(what);
  if (text === '') return () => '';
  if (!text.includes('{') && !oneAddress.test(text)) field.refuse(what, JSON.stringify(text));
  const addressOf = field.text(what);
  return (message) => {
    const address = addressOf(message);
    if (oneAddress.test(address)) return address;
    throw new ClusterError('invalid-value', `${JSON.stringify(address.slice(0, 80))} is not one mail address`);
  };
}
