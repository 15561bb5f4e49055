/**
 * Declares the fields of a receiver: a resource that sends the alarms of rules to a mailbox, a webhook or a chat. The
 * reference manual is generated from their comments.
 */
import {
  boolean,
  choice,
  count,
  duration,
  fields,
  having,
  lateSecret,
  list,
  map,
  text,
} from '../../../config/kinds.ts';
import { alarmSeverities } from '../api/rule-state.ts';
import { oneAddress } from '../options.ts';

const address = text({ pattern: oneAddress, expected: 'a mail address' });
const url = lateSecret({ required: true, expected: 'a URL that begins with http:// or https://' });

/** The fields of the kind `receiver`. */
export const receiverResource = fields({
  /** Sends mail. It needs the package `nodemailer`. */
  mail: fields({
    /** `smtp://HOST:PORT` or `smtps://HOST:PORT`. */
    server: lateSecret({ required: true, expected: 'smtp://HOST:PORT or smtps://HOST:PORT' }),
    /** The user name for the server. */
    user: lateSecret(),
    /** The password of the user. */
    password: lateSecret(),
    /** The address of the sender. */
    from: having(address, { required: true }),
    /** The recipient's address, or an array of addresses. */
    to: list(address, { required: true, single: true, min: 1, max: 100 }),
  }),
  /** Posts JSON with the text and the alarms. */
  webhook: fields({
    /** The request URL. */
    url,
    /** Headers by name. */
    headers: map(lateSecret(), { max: 20 }),
  }),
  /** Posts to a Slack channel. */
  slack: fields({
    /** The URL of an incoming webhook. */
    url,
  }),
  /** Posts a card to a Microsoft Teams channel or chat. */
  teams: fields({
    /** The URL of a workflow that accepts webhook requests. */
    url,
  }),
  /** Posts to a Telegram chat through a bot. */
  telegram: fields({
    /** The token of the bot. */
    token: lateSecret({ required: true }),
    /** The id of the chat, or `@name` of a channel. */
    chat: text({ required: true, max: 100 }),
    /** The id of a topic in a forum. */
    thread: count(),
    /** The server of the Bot API. */
    server: text({ defaultValue: 'https://api.telegram.org', max: 200 }),
  }),
  /** Posts to a DingTalk group through a custom robot. */
  dingtalk: fields({
    /** The URL of the robot, with its `access_token`. */
    url,
    /** The secret that signs each request. It begins with `SEC`. */
    secret: lateSecret(),
  }),
  /** Posts to a WeCom group through a robot. */
  wecom: fields({
    /** The URL of the robot, with its `key`. */
    url,
  }),
  /**
   * The receiver gets the alarms that match one of these. With `[]` it gets only the messages of `notify`.
   * @defaultValue all alarms
   */
  routes: list(
    fields({
      /** Only alarms with one of these severities. */
      severity: list(choice(alarmSeverities), { single: true, min: 1 }),
      /** Only alarms of these rules. */
      rule: list(text({ max: 64 }), { single: true, min: 1, max: 100 }),
      /**
       * Only alarms of devices that have all these labels. Their names are case-insensitive, and their values are not.
       */
      labels: map(text({ min: 0, max: 256 }), { max: 20 }),
    }),
    { single: true, max: 50 },
  ),
  /** How long to wait after the first alarm change, so that further changes are grouped into the same message. */
  groupWaitMs: duration({ defaultValue: '10s', min: 0, max: '1h' }),
  /**
   * Minimum interval between messages about alarms. A new critical alarm bypasses it if the previous message was less
   * urgent.
   */
  groupIntervalMs: duration({ defaultValue: '1m', min: '6s', max: '1d' }),
  /** Timeout for the server. Once a mail has been fully transmitted, the mail server has 10 minutes to confirm it. */
  timeoutMs: duration({ defaultValue: '10s', max: '25s' }),
  /** TLS options for the server. If set, mail is sent only over TLS. */
  tls: fields({
    /** The trusted CA certificates, in PEM format. @defaultValue those that Node.js trusts */
    ca: lateSecret(),
    /** The client certificate and its chain. */
    cert: lateSecret(),
    /** The private key of `cert`. */
    key: lateSecret(),
    /** The passphrase of `key`. */
    passphrase: lateSecret(),
    /** The certificate revocation list, in PEM format. */
    crl: lateSecret(),
    /** The host name to verify in the server's certificate. @defaultValue the host */
    servername: lateSecret(),
    /** `false` disables certificate verification, so anyone can impersonate the server. @defaultValue true */
    verify: boolean(),
  }),
});
