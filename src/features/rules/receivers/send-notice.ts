import type { LateSecret } from '../../../config/secret-text.ts';
import { must } from '../../../base/assert.ts';
import { bytesToBase64 } from '../../../base/base64.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { toKeyHeaders } from '../../../cluster/rpc/idempotency-key.ts';
import { toJson } from '../../../base/plain-json.ts';
import type { Secrets } from '../../../base/secrets.ts';
import { textToBytes } from '../../../base/text.ts';
import { type ConnectTls, isPem, pemFields } from '../../../io/tls/tls-options.ts';
import type { HttpResponse, RuleServices } from '../api/rule-services.ts';
import type { Alarm } from '../api/rule-state.ts';
import { toRetryAfter } from '../steps/retry-after.ts';
import { UsedSecrets } from '../steps/used-secrets.ts';
import { addressOf, httpUrl, type ReceiverSettings, type ReceiverType } from './receiver-settings.ts';

/**
 * One outgoing message of a receiver, which is a resource that sends alarms to a mailbox, a webhook or a chat.
 * `sendNotice` converts it to the format of that service.
 */
export interface Notice {
  /** Idempotency key. Attempts with the same content have the same id. */
  readonly id: string;
  readonly receiver: string;
  /** If set, a mail goes only to those configured addresses that are also in this list. */
  readonly to?: readonly string[] | undefined;
  readonly title: string;
  readonly alarms: readonly Alarm[];
  toText(bytesMax: number): string;
}

/** Dependencies of `sendNotice`. For a tenant, `services` refuses the servers that it may not reach. */
export interface SendDeps {
  readonly services: RuleServices;
  readonly secrets: Pick<Secrets, 'hmac'>;
  readonly clock: { wallMs(): number };
  readonly cancel: CancelToken;
}

/** The message format of one chat or webhook service. */
interface MessageFormat {
  /** Maximum message length, in UTF-8 bytes. */
  readonly bytesMax: number;
  toBody(text: string, notice: Notice, settings: ReceiverSettings): unknown;
  /** Checks the response body for success, for a service that can report a failure with status 200. */
  isTaken?(response: unknown): boolean;
}

/**
 * Format of DingTalk and WeCom robots. `errcode` is matched in the raw body, because an unrecognized success would be
 * resent forever.
 */
const robot: Omit<MessageFormat, 'bytesMax'> = {
  toBody: (content) => ({ msgtype: 'text', text: { content } }),
  isTaken: (response) => /"errcode"\s*:\s*"?0\b/.test(typeof response === 'string' ? response : toJson(response)),
};

/** Maximum number of blocks in a Teams card. Each adds about 70 bytes, so the remaining lines share one last block. */
const teamsBlocksMax = 100;

/**
 * The formats by receiver type. Messages contain device values, so every format prevents them from becoming a disguised
 * link or mentioning a whole channel.
 */
const formats: Readonly<Record<Exclude<ReceiverType, 'mail'>, MessageFormat>> = {
  webhook: { bytesMax: 4000, toBody: (text, { receiver, title, alarms }) => ({ receiver, title, text, alarms }) },
  slack: {
    bytesMax: 4000,
    toBody: (text) => ({
      text: text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;'),
      mrkdwn: false,
    }),
  },
  teams: {
    // A whole request is limited to 28 KB.
    bytesMax: 8000,
    toBody: (text) => {
      const lines = text.split('\n');
      const parts = [...lines.slice(0, teamsBlocksMax), lines.slice(teamsBlocksMax).join('\n')].filter(Boolean);
      // A `TextBlock` would be rendered as Markdown.
      const body = parts.map((part) => ({ type: 'RichTextBlock', inlines: [{ type: 'TextRun', text: part }] }));
      const content = { type: 'AdaptiveCard', version: '1.2', body };
      const card = { contentType: 'application/vnd.microsoft.card.adaptive', contentUrl: null, content };
      return { type: 'message', attachments: [card] };
    },
    isTaken: (response) => typeof response !== 'string' || !/HTTP error|delivery failed/i.test(response),
  },
  telegram: {
    bytesMax: 4096,
    toBody: (text, _notice, { telegram }) => ({ chat_id: telegram?.chat, message_thread_id: telegram?.thread, text }),
    isTaken: (response) => readField(response, 'ok') === true,
  },
  dingtalk: { ...robot, bytesMax: 4000 },
  wecom: {
    ...robot,
    bytesMax: 2048,
    // `<@name>` is a mention, and cannot be escaped. The replacement has the same length, so the message still fits.
    toBody: (text, ...rest) => robot.toBody(text.replaceAll(/<(@[^<>]*)>/g, '($1)').replaceAll('<@', '(@'), ...rest),
  },
};

const mailBytesMax = 500_000;

/** Returns the maximum message length of a receiver type, in UTF-8 bytes. */
export function bytesMaxOf(type: ReceiverType): number {
  return type === 'mail' ? mailBytesMax : formats[type].bytesMax;
}

/**
 * Makes one attempt to send a notice. Rejects with `too-large` if a smaller notice may succeed. Errors never contain a
 * secret.
 */
export async function sendNotice(settings: ReceiverSettings, notice: Notice, deps: SendDeps): Promise<void> {
  const { services, cancel } = deps;
  const { type, timeoutMs } = settings;
  const secrets = new UsedSecrets(services);
  const address = await secrets.resolve(addressOf(settings));
  const tls = await readTls(settings, services);
  if (type !== 'mail') return post(settings, notice, deps, { url: address, form: formats[type], secrets, ...tls });
  const { from, to: all, user, password } = must(settings.mail, 'the fields of mail');
  const to = all.filter((one) => notice.to?.includes(one) !== false);
  if (to.length === 0) return undefined;
  const login = {
    user: user && (await secrets.resolve(user)),
    password: password && (await secrets.resolve(password)),
  };
  const content = { id: notice.id, subject: notice.title, text: notice.toText(mailBytesMax) };
  return services.sendMail({ server: address, from, to, timeoutMs, ...login, ...tls, ...content }, cancel);
}

async function post(
  settings: ReceiverSettings,
  notice: Notice,
  deps: SendDeps,
  { form, secrets, ...target }: { url: string; form: MessageFormat; secrets: UsedSecrets; tls?: ConnectTls },
): Promise<void> {
  if (!httpUrl.test(target.url) || !URL.canParse(target.url)) {
    throw new ClusterError('invalid-options', `the address of ${settings.type} is not a URL with http:// or https://`);
  }
  const resolveAndRedact = async (secret: LateSecret): Promise<string> =>
    secrets.addWithWords(await secrets.resolve(secret));
  // The path and the query of a webhook URL often contain a token, so redact them from errors too.
  secrets.addWithWords(target.url.replace(/^\w+:\/\/[^/?]*/, ''));
  const headers: Record<string, string> = { 'content-type': 'application/json; charset=utf-8' };
  if (settings.webhook !== undefined) Object.assign(headers, toKeyHeaders(notice.id));
  for (const [name, text] of Object.entries(settings.webhook?.headers ?? {})) {
    headers[name.toLowerCase()] = await resolveAndRedact(text);
  }
  const key = settings.dingtalk?.secret;
  const url = key === undefined ? target.url : signForDingTalk(target.url, await resolveAndRedact(key), deps);
  const body = toJson(form.toBody(notice.toText(form.bytesMax), notice, settings));
  const request = { ...target, url, method: 'POST', headers, body, timeoutMs: settings.timeoutMs };
  const response = await deps.services.fetch(request, deps.cancel);
  if (response.status >= 200 && response.status < 300 && form.isTaken?.(response.body) !== false) return;
  throw toFailure(response, secrets.redact(toJson(response.body)), deps.clock.wallMs());
}

function toFailure(response: HttpResponse, text: string, wallMs: number): ClusterError {
  const { status } = response;
  const isRedirect = status >= 300 && status < 400;
  const why = isRedirect ? 'redirects are not followed, so give the final URL' : text;
  const code = status === 413 ? 'too-large' : 'unavailable';
  return new ClusterError(
    code,
    `the server answered with status ${status}${why === '""' ? '' : `: ${why.slice(0, 200)}`}`,
    toRetryAfter(response, wallMs),
  );
}

/** DingTalk rejects a timestamp that is an hour old, so each attempt is signed anew. */
function signForDingTalk(url: string, secret: string, { secrets, clock }: SendDeps): string {
  const timestamp = Math.floor(clock.wallMs());
  const sign = bytesToBase64(secrets.hmac(textToBytes(secret), textToBytes(`${timestamp}\n${secret}`)));
  return `${url}${url.includes('?') ? '&' : '?'}timestamp=${timestamp}&sign=${encodeURIComponent(sign)}`;
}

async function readTls({ tls }: ReceiverSettings, services: RuleServices): Promise<{ tls?: ConnectTls }> {
  if (tls === undefined) return {};
  const resolved: Record<string, string> = {};
  for (const name of [...pemFields, 'passphrase', 'servername'] as const) {
    const secret = tls[name];
    if (secret === undefined) continue;
    resolved[name] = await new UsedSecrets(services).resolve(secret);
    // A string that is not PEM would be treated as a file path, and a receiver may read only its secrets.
    if (name !== 'passphrase' && name !== 'servername' && !isPem(resolved[name])) {
      throw new ClusterError('invalid-options', `tls.${name} is no PEM text`);
    }
  }
  return { tls: { ...resolved, ...(tls.verify !== undefined && { rejectUnauthorized: tls.verify }) } };
}
