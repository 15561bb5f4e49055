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
} from '../../../config/kinds.js';
import { alarmSeverities } from '../api/rule-state.js';
import { oneAddress } from '../options.js';

const address = text({ pattern: oneAddress, expected: 'a mail address' });
const url = lateSecret({ required: true, expected: 'a URL that begins with http:// or https://' });

/** The fields of the kind `receiver`. */
export const receiverResource = fields({
  /** Sends mail. It needs the package `nodemailer`. */
  mail: fields({
    /** `smtp://HOST:PORT` or `smtps://HOST:PORT`. */
    server: lateSecret({ required: true, expected: 'smtp://HOST:PORT or smtps://HOST:PORT' }),
    /** The user at the server. */
    user: lateSecret(),
    /** The password of the user. */
    password: lateSecret(),
    /** The address of the sender. */
    from: having(address, { required: true }),
    /** One address, or a list of them. */
    to: list(address, { required: true, single: true, least: 1, most: 100 }),
  }),
  /** Posts JSON with the text and the alarms. */
  webhook: fields({
    /** Where the request goes. */
    url,
    /** Headers by name. */
    headers: map(lateSecret(), { most: 20 }),
  }),
  /** Posts to a channel of Slack. */
  slack: fields({
    /** The address of an incoming webhook. */
    url,
  }),
  /** Posts a card to a channel or a chat of Microsoft Teams. */
  teams: fields({
    /** The address of a workflow that takes webhook requests. */
    url,
  }),
  /** Lets a bot write to a chat of Telegram. */
  telegram: fields({
    /** The token of the bot. */
    token: lateSecret({ required: true }),
    /** The id of the chat, or `@name` of a channel. */
    chat: text({ required: true, most: 100 }),
    /** The id of a topic in a forum. */
    thread: count(),
    /** The server of the Bot API. */
    server: text({ usual: 'https://api.telegram.org', most: 200 }),
  }),
  /** Lets a custom robot write to a group of DingTalk. */
  dingtalk: fields({
    /** The address of the robot, with its `access_token`. */
    url,
    /** The secret that signs each request. It begins with `SEC`. */
    secret: lateSecret(),
  }),
  /** Lets a robot write to a group of WeCom. */
  wecom: fields({
    /** The address of the robot, with its `key`. */
    url,
  }),
  /** The receiver gets the alarms that match one of these. With `[]` it gets only the texts of `notify`. @defaultValue all alarms */
  routes: list(
    fields({
      /** Only alarms with one of these severities. */
      severity: list(choice(alarmSeverities), { single: true, least: 1 }),
      /** Only alarms of these rules. */
      rule: list(text({ most: 64 }), { single: true, least: 1, most: 100 }),
      /** Only alarms of devices that have all these labels. Their names are case-insensitive, and their values are not. */
      labels: map(text({ least: 0, most: 256 }), { most: 20 }),
    }),
    { single: true, most: 50 },
  ),
  /** How long the first change waits for others, which go into the same message. */
  groupWaitMs: duration({ usual: '10s', least: 0, most: '1h' }),
  /** The least time between two messages about alarms. A new critical alarm does not wait for it after a less urgent message. */
  groupIntervalMs: duration({ usual: '1m', least: '6s', most: '1d' }),
  /** The longest wait for the server. A mail server that has the whole mail gets 10 minutes to confirm it. */
  timeoutMs: duration({ usual: '10s', most: '25s' }),
  /** Certificates for the server. With it, mail leaves only with TLS. */
  tls: fields({
    /** The authorities that the certificate of the server must come from, as PEM text. @defaultValue those that Node.js trusts */
    ca: lateSecret(),
    /** The certificate of this side, with its chain. */
    cert: lateSecret(),
    /** The private key of `cert`. */
    key: lateSecret(),
    /** The passphrase of `key`. */
    passphrase: lateSecret(),
    /** The list of revoked certificates, as PEM text. */
    crl: lateSecret(),
    /** The name that the certificate of the server must have. @defaultValue the host */
    servername: lateSecret(),
    /** `false` accepts every certificate, so anybody can pose as the server. @defaultValue true */
    verify: boolean(),
  }),
});
